/** Weir keeps 4 KiB. */
const MAX_BYTES = 4_096;
const MAX_ERRORS = 10;

/**
 * Describes what a handler threw with its causes, the root cause first, and with the members of an AggregateError. It leaves out
 * an ORM's query parameters. It never throws, although any value can be thrown and some cannot be converted to a string.
 */
export function describeError(thrown: unknown): string {
  const texts: string[] = [];
  const seen = new Set<unknown>();
  function visit(error: unknown, prefix: string): void {
    if (seen.has(error) || seen.size === MAX_ERRORS) return;
    seen.add(error);
    const start = texts.length;
    // Other objects are left out: a cause can be a whole request, with its credentials.
    const { errors, cause } = (isDescriptive(error) ? error : {}) as Partial<AggregateError>;
    try {
      if (isDescriptive(cause)) visit(cause, prefix);
    } finally {
      texts.push((texts.length > start ? "; which caused " : prefix) + describeOne(error));
    }
    for (const [index, member] of [errors].flat().filter(isDescriptive).entries())
      visit(member, `; [${index + 1}] `);
  }
  try {
    visit(thrown, "");
  } catch {
    if (texts.length === 0) return "The handler failed.";
  }
  const whole = texts.join("");
  if (truncate(whole, MAX_BYTES) === whole) return whole.toWellFormed();
  // A long message must leave room for the others.
  const share = Math.floor(MAX_BYTES / texts.length);
  return texts
    .map((text) => truncate(text, share))
    .join("")
    .toWellFormed();
}

/** Like {@link describeError}, with the stack. It leaves out the error's other properties, which can hold credentials. */
export function describeErrorForLog(thrown: unknown): string {
  try {
    return describeError(thrown) + framesOf(thrown as Error);
  } catch {
    return describeError(thrown);
  }
}

/** The message and stack of an error for a span's exception event, without the values of a query. */
export function describeException(error: Error): { message: string; stack: string } {
  const text = withoutParameters(error);
  const prefix = `${error.name}: `;
  return {
    message: text.startsWith(prefix) ? text.slice(prefix.length) : text,
    stack: text + framesOf(error),
  };
}

/** The lines of a stack after its message. A line of a query's parameter can look like a frame. */
function framesOf({ stack, message }: Error): string {
  const frames = String(stack)
    .replace(message, "")
    .match(/\n\s+at .*/g);
  return frames?.join("") ?? "";
}

/** Where libraries keep the error that they wrap. Prisma has it in `meta.driverAdapterError.cause`. */
const WRAPPED = ["cause", "errors", "meta", "driverAdapterError", "original"];

/** Whether an error or one of its causes has this SQLSTATE as its code. Messages do not count, because they can quote an event. */
export function hasSqlState(error: unknown, code: string): boolean {
  const errors = new Set([error]);
  try {
    for (const each of errors) {
      const fields = Object(each) as Record<string, unknown>;
      if (["code", "originalCode", "sqlState", "errno"].some((key) => fields[key] === code)) return true;
      // Prisma's Rust engine has no field for it.
      if (
        fields["name"] === "PrismaClientUnknownRequestError" &&
        String(each).includes(`PostgresError { code: "${code}"`)
      )
        return true;
      if (errors.size < MAX_ERRORS)
        for (const inner of WRAPPED.flatMap((key) => fields[key])) errors.add(inner);
    }
  } catch {
    // A handler can throw any value, even one whose getters throw.
  }
  return false;
}

function truncate(text: string, maxBytes: number): string {
  return text.slice(0, new TextEncoder().encodeInto(text, new Uint8Array(maxBytes)).read);
}

function describeOne(error: unknown): string {
  if (!isDescriptive(error)) return `The handler threw ${JSON.stringify(error)}`;
  const { code, statusCode, status = statusCode } = Object(error) as Record<string, unknown>;
  let text = withoutParameters(error);
  if (typeof code === "string" && !text.includes(code)) text += ` (${code})`;
  return typeof status === "number" && !text.includes(String(status)) ? `${text} (status ${status})` : text;
}

/** PostgreSQL ends these messages with a value that does not fit its type. Prisma adds a backtick. */
const INVALID_VALUE =
  /(invalid input (?:syntax|value) for [^:\n]+|malformed \w+ literal|out of range| in ts(?:query|vector)|invalid cidr value|in "macaddr8?" value|not a valid identifier|invalid size): ".*"(?=`?\s*$)/s;
const OUT_OF_RANGE_VALUE = /"[^"]*" (?=is out of range for type )/;
const UNRECOGNIZED_VALUE = /(invalid value|time zone) ".*"(?= for "| not recognized)/s;
/** A syntax error can quote a literal, or part of a JSON path. A keyword, name, operator or placeholder of SQL stays. */
const NEAR_VALUE = / at or near "(?!(?:[A-Za-z_]\w*|[^\w\s'"]+|\$\d+)"(?! of jsonpath)).*"/s;

/** An error's text with the reason first, and without the values of a query, which can be personal data. */
function withoutParameters(error: Error | string): string {
  const text = String(error)
    .replace(INVALID_VALUE, "$1")
    .replace(OUT_OF_RANGE_VALUE, "")
    .replace(UNRECOGNIZED_VALUE, "$1")
    .replace(NEAR_VALUE, "");
  // Prisma prints source code and the call's arguments, and then the reason on the last line.
  const prisma = /^(.*?) ?\nInvalid (`[^`]+`) invocation.*\n(.+)$/s.exec(text.trimEnd());
  if (prisma && !text.startsWith("PrismaClientInitializationError"))
    return `${prisma[1]} ${prisma[3]!.replace(/Failing row contains .*/, "…")} In ${prisma[2]}`;
  // Knex puts the SQL before PostgreSQL's own message.
  if ("severity" in Object(error))
    return text.replace(
      /^error: \s*((?:select|insert|update|delete|with)\s.*) - (.*)$/is,
      "error: $2. Failed query: $1",
    );
  // Drizzle lists the parameters last.
  return text.replace(/(Failed query: .*?)\nparams: .*/s, "$1");
}

/** Whether a value is an error or a string. Under Jest, the errors of Node.js itself are not instances of the global Error. */
export function isDescriptive(value: unknown): value is Error | string {
  return (
    typeof value === "string" ||
    value instanceof Error ||
    Object.prototype.toString.call(value) === "[object Error]"
  );
}
