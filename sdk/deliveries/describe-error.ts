/** Weir keeps 4 KiB. */
const MAX_BYTES = 4_096;
const MAX_ERRORS = 10;
const SEPARATOR = "; caused by ";

/**
 * Describes what a handler threw, followed by its causes and the members of an AggregateError. It never throws, although any
 * value can be thrown and some cannot be converted to a string.
 */
export function describeError(thrown: unknown): string {
  const texts: string[] = [];
  try {
    // A set also visits what is added meanwhile, and ends a cycle of causes.
    const errors = new Set([thrown]);
    for (const error of errors) {
      texts.push(describeOne(error));
      if (texts.length === MAX_ERRORS) break;
      for (const cause of causesOf(error)) errors.add(cause);
    }
  } catch {
    if (texts.length === 0) return "The handler failed.";
  }
  const whole = texts.join(SEPARATOR);
  if (truncate(whole, MAX_BYTES) === whole) return whole.toWellFormed();
  // A long message must leave room for its causes.
  const share = Math.floor((MAX_BYTES + SEPARATOR.length) / texts.length) - SEPARATOR.length;
  return texts
    .map((text) => truncate(text, share))
    .join(SEPARATOR)
    .toWellFormed();
}

function truncate(text: string, maxBytes: number): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(maxBytes)).read);
}

function describeOne(error: unknown): string {
  if (!isDescriptive(error)) return `The handler threw ${JSON.stringify(error)}`;
  const [text, { code }] = [String(error), error as { code?: unknown }];
  return typeof code === "string" && !text.includes(code) ? `${text} (${code})` : text;
}

/** Other objects are left out: a cause can be a whole request, with its credentials. */
function causesOf(error: unknown): readonly unknown[] {
  if (!isDescriptive(error)) return [];
  const { errors, cause } = error as Partial<AggregateError>;
  return [errors, cause].flat().filter(isDescriptive);
}

/** Under Jest, the errors of Node.js itself are not instances of the global Error. */
function isDescriptive(value: unknown): value is Error | string {
  return (
    typeof value === "string" ||
    value instanceof Error ||
    Object.prototype.toString.call(value) === "[object Error]"
  );
}
