const DISCORD_HOST = /^((canary|ptb)\.)?discord(app)?\.com$/;

/**
 * Returns the URL to post to. It differs only for a Discord webhook as Discord's settings show it. Without `wait=true`,
 * Discord reports success for a message that it did not save, and without a version its Retry-After is in milliseconds.
 */
export function completeDiscordUrl(text: string): string {
  const url = new URL(text);
  if (!DISCORD_HOST.test(url.hostname) || !/^\/api\/(v\d+\/)?webhooks\//.test(url.pathname)) return text;
  url.pathname = url.pathname.replace(/^\/api\/webhooks\//, "/api/v10/webhooks/");
  if (!url.searchParams.has("wait")) url.searchParams.set("wait", "true");
  return url.href;
}
