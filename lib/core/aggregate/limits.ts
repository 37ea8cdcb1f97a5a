/** The most groups that one aggregation can have. */
export const MAX_GROUPS = 10_000;
/** The limit on the characters of all keys together, because one value can be as long as a payload. */
export const MAX_KEY_CHARACTERS = 4_000_000;
/** The limit on a result in protobuf bytes, including its latest events. */
export const MAX_RESULT_BYTES: number = 16 * 1024 * 1024;

const ADVICE = "Group by other fields, or narrow the filter.";
const LIMITS: Readonly<Record<AggregateLimitError["reason"], readonly [limit: number, message: string]>> = {
  TOO_MANY_GROUPS: [MAX_GROUPS, `The events form more than N groups. ${ADVICE}`],
  GROUP_KEYS_TOO_LONG: [
    MAX_KEY_CHARACTERS,
    `The events form groups whose values exceed N characters. ${ADVICE}`,
  ],
  RESULT_TOO_LARGE: [MAX_RESULT_BYTES, `The result exceeds N bytes, including any latest events. ${ADVICE}`],
};

/** An aggregation exceeds a limit. The message is for the client. */
export class AggregateLimitError extends Error {
  readonly reason: "TOO_MANY_GROUPS" | "GROUP_KEYS_TOO_LONG" | "RESULT_TOO_LARGE";
  readonly limit: number;

  constructor(reason: AggregateLimitError["reason"]) {
    const [limit, message] = LIMITS[reason];
    super(message.replace(" N ", ` ${limit.toLocaleString("en")} `));
    this.reason = reason;
    this.limit = limit;
  }
}
