// What the URL of a destination says about it.
//
// A credential is recognised by its host, by the name of its parameter, or by looking random. A long text looks random unless
// it splits into words: "orderConfirmationWebhookV2" has three words and two other parts, whereas "aB3dE6gH9jK2mN5pQ8sT" has
// no word at all.

declare const URL: {
  parse(
    text: string,
  ): { hostname: string; pathname: string; searchParams: Iterable<[string, string]> } | null;
};

/** The services whose webhook URLs are credentials, however they look. Their subdomains count too. */
const TOKEN_HOSTS = [
  "hooks.slack.com",
  "hooks.slack-gov.com",
  "hooks.zapier.com",
  "webhook.office.com",
  "maker.ifttt.com",
];

// These match a parameter's name in lower case, with a space between its words.
const CREDENTIAL_NAME =
  /(token|secret|key|signature|passw(or)?d|pass ?(phrase|code)|(auth|authorization|access) ?code)( (id|value))?$|\b(sig|o?auth|authori[sz]ation|authentication|pass)$/;
/** These words name a credential wherever they stand, as in "webhook_secret_prod". */
const CREDENTIAL_WORD = /\b(token|secret|signature|password)\b(?! (type|method|version)$)/;
const ORDINARY_KEY =
  /\b(partition|shard|sort|group|cache|idempotency|dedup|project|issue|tenant|event|object|public) ?key$|(mon|tur|hoc|hot)key$/;
/** A name that suggests a credential only if its value agrees, such as "verification_code" or "authhash". */
const AMBIGUOUS_NAME = /token|key|secret|sig|auth|pass|code|pwd|jwt|hmac|credential/;
/** Everyday words that contain a part of such a name by chance. */
const ORDINARY_WORDS = /\b(author|assign\w*|design\w*|signal|passenger|barcode)s?\b/g;

/** As long and as varied as the token of Slack, Discord, Mattermost or Telegram, and unlike a UUID. */
const TOKEN_SHAPE = /^(?=.*[a-z])(?=.*[A-Z])(?=.*\d)[\w:-]{20,}$|^[A-Za-z\d]{24,}$/;
/** The length from which the value of an ambiguous parameter can be a credential. */
const MIN_TOKEN_LENGTH = 12;
/** A `code` of this length names a country or a currency. A longer one may be the key of an Azure function. */
const MAX_ORDINARY_CODE_LENGTH = 3;

/** Splits a text at punctuation, digits and capitals: "newSQSOrder-v2" has the parts new, SQS, Order, v and 2. */
const PART = /[A-Z]?[a-z]+|[A-Z]+(?![a-z])|\d+/g;
const SHORT_WORD = /^(at|by|id|in|of|on|to|up|v|https?)$/i;
const UNPRONOUNCEABLE = /[^aeiouy]{5}|[aeiouy]{4}|q[^u]|[jqxz].*[jqxz]/i;
/** How many acronyms and numbers a name can have besides its words. */
const MAX_OTHER_PARTS = 4;

/** Whether a URL seems to contain a credential. */
export function urlHasToken(text: string): boolean {
  const url = URL.parse(text);
  if (url === null) return false;
  const isTokenHost = TOKEN_HOSTS.some((host) => `.${url.hostname}`.endsWith(`.${host}`));
  return (
    (isTokenHost && url.pathname !== "/") ||
    [...url.searchParams].some(([name, value]) => isCredential(name, value)) ||
    url.pathname.split("/").some((segment) => TOKEN_SHAPE.test(segment) && !isMadeOfWords(segment))
  );
}

function isCredential(parameter: string, value: string): boolean {
  const words = parameter.match(PART)?.filter((part) => !/\d/.test(part)) ?? [];
  const name = words.join(" ").toLowerCase();
  if (name === "code") return value.length > MAX_ORDINARY_CODE_LENGTH;
  if (CREDENTIAL_NAME.test(name) && !ORDINARY_KEY.test(name)) return true;
  if (CREDENTIAL_WORD.test(name)) return true;
  const isAmbiguous = AMBIGUOUS_NAME.test(name.replaceAll(ORDINARY_WORDS, ""));
  return isAmbiguous && value.length >= MIN_TOKEN_LENGTH && !isMadeOfWords(value);
}

function isMadeOfWords(text: string): boolean {
  const parts = (text.match(PART) ?? []).filter((part) => !SHORT_WORD.test(part));
  const hasLowerCase = /[a-z]/.test(text);
  const isAcronym = (part: string): boolean => hasLowerCase && !/[a-z]/.test(part);
  const words = parts.filter((part) => isWord(part) && !isAcronym(part));
  const letters = words.join("").length;
  // Random letters often make a few short words by chance, but seldom long ones that fill most of the text.
  const hasLongWords = letters >= 4.5 * words.length;
  const isMostlyWords = letters > 0.7 * parts.join("").length;
  // In a token without capitals, the digits are all that tells it from words that are run together.
  const hasInnerDigits = /^[a-z\d]+$|^[A-Z\d]+$/.test(text) && /\d\D/.test(text);
  return hasLongWords && isMostlyWords && !hasInnerDigits && parts.length - words.length <= MAX_OTHER_PARTS;
}

function isWord(part: string): boolean {
  const vowels = part.match(/[aeiouy]/gi)?.length ?? 0;
  // A short word such as "Stock" can have few vowels, but a long run of words cannot.
  const minVowels = part.length > 12 ? part.length / 4 : 1;
  return part.length >= 3 && vowels >= minVowels && !UNPRONOUNCEABLE.test(part);
}

/** Whether a subscription's destination, as the API has it, is a FIFO queue of SQS. */
export function isFifoQueue(destination: {
  readonly case: string | undefined;
  readonly value?: unknown;
}): boolean {
  return destination.case === "sqs" && (destination.value as { queueUrl: string }).queueUrl.endsWith(".fifo");
}
