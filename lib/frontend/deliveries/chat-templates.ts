/** The chat tools whose webhooks need a body of their own shape. */
export type Chat = "slack" | "discord" | "teams" | "text";

/**
 * Returns a webhook template that posts a message to a chat. "text" is for Google Chat and Mattermost.
 *
 * @param text the message, with placeholders that keep it below Discord's limit of 2,000 characters with `:cut`.
 */
export function chatTemplate(chat: Chat, text: string): string {
  const card = { type: "AdaptiveCard", version: "1.4", body: [{ type: "TextBlock", text, wrap: true }] };
  const bodies = {
    slack: { text: text.replaceAll(/:cut=\d+/g, ":slack") },
    discord: { content: text, allowed_mentions: { parse: [] } },
    teams: {
      type: "message",
      attachments: [{ contentType: "application/vnd.microsoft.card.adaptive", content: card }],
    },
    text: { text },
  };
  return JSON.stringify(bodies[chat], undefined, 2);
}
