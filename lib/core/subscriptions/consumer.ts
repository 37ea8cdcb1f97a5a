/** A consumer that has made no call for this long is no longer live. The longest pull lasts half as long. */
export const CONSUMER_TIMEOUT_MS = 60_000;

/** The most consumers of one subscription that are listed by name. */
export const MAX_CONSUMERS = 100;

/** The request header with an id that a consumer chooses at each start. */
export const INSTANCE_HEADER = "weir-consumer-instance";

/** The name of `weir deliveries pull --follow`. A person usually runs it, so a short run does not replace a vanished consumer. */
export const CLI_CONSUMER = "weir deliveries pull";

/** What {@link isConsumerText} requires, to follow "must be". */
export const CONSUMER_TEXT_RULE = "at most 100 characters, without control characters";

/** Whether a text can be a consumer's name or version, its instance's id, or the name of its client library. */
export function isConsumerText(text: string): boolean {
  return /^[^\p{Cc}\p{Cf}\p{Cs}]{0,100}$/u.test(text);
}

/** Who pulled a delivery. A member is absent if it is not known. */
export interface Leaseholder {
  readonly consumer?: string | undefined;
  readonly consumerVersion?: string | undefined;
  readonly principal?: string | undefined;
}

/** The one text that a lease keeps of its holder. The name and the version must pass {@link isConsumerText}. */
export function formatLeaseholder({
  consumer = "",
  consumerVersion = "",
  principal = "",
}: Leaseholder): string {
  return `${consumer}\t${consumerVersion}\t${principal}`;
}

/** Reverses {@link formatLeaseholder}. */
export function parseLeaseholder(text: string | null): Leaseholder {
  if (text === null) return {};
  const [consumer, version, ...principal] = text.split("\t");
  return {
    consumer: consumer || undefined,
    consumerVersion: version || undefined,
    principal: principal.join("\t"),
  };
}
