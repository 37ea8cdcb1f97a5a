// What the URL of a destination says about it.

declare const URL: {
  parse(
    text: string,
  ): { hostname: string; pathname: string; searchParams: { keys(): Iterable<string> } } | null;
};

const TOKEN_HOSTS = ["hooks.slack.com", "hooks.slack-gov.com", "hooks.zapier.com"];
const TOKEN_PARAMETER = /token|key|secret|sig|auth|pass|code/i;
/** Like the token of Slack, Discord, Mattermost or Telegram, and unlike a UUID or a word. */
const TOKEN_SEGMENT = /^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w:-]{20,}$|^[A-Za-z\d]{24,}$/;

/** Whether a URL seems to contain a credential. */
export function urlHasToken(text: string): boolean {
  const url = URL.parse(text);
  if (url === null) return false;
  return (
    (TOKEN_HOSTS.includes(url.hostname) && url.pathname !== "/") ||
    [...url.searchParams.keys()].some((name) => TOKEN_PARAMETER.test(name)) ||
    url.pathname.split("/").some((segment) => TOKEN_SEGMENT.test(segment))
  );
}

/** Whether a subscription's destination, as the API has it, is a FIFO queue of SQS. */
export function isFifoQueue(destination: {
  readonly case: string | undefined;
  readonly value?: unknown;
}): boolean {
  return destination.case === "sqs" && (destination.value as { queueUrl: string }).queueUrl.endsWith(".fifo");
}
