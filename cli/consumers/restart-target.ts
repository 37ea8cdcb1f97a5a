import { type RestartTarget } from "../../sdk/admin.ts";
import { parseTime } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";

/** A restart target, in the SDK's form and in its JSON form. */
export interface ParsedTarget {
  readonly target: RestartTarget;
  readonly json: object;
}

const OFFSETS = /^\d{1,10}=\d{1,19}(,\d{1,10}=\d{1,19})*$/;

/** Parses the value of `--to`. Throws a UsageError if it is missing or invalid. */
export function parseTarget(to: string | undefined): ParsedTarget {
  if (to === "stored" || to === "earliest" || to === "latest")
    return { target: { case: to, value: {} }, json: { [to]: {} } };
  if (to !== undefined && OFFSETS.test(to)) {
    const offsets = to.split(",").map((part) => {
      const [partition, offset] = part.split("=");
      return { partition: Number(partition), offset: BigInt(offset!) };
    });
    const plain = offsets.map(({ partition, offset }) => ({ partition, offset: String(offset) }));
    return { target: { case: "explicit", value: { offsets } }, json: { explicit: { offsets: plain } } };
  }
  const millis = to === undefined ? undefined : parseTime(to);
  if (millis === undefined)
    throw new UsageError(
      "--to must be stored, earliest, latest, a time such as 2026-11-01T09:30:00Z, or offsets such as 3=1200,4=0.",
    );
  const seconds = Math.floor(millis / 1_000);
  const value = { seconds: BigInt(seconds), nanos: (millis - seconds * 1_000) * 1_000_000 };
  return { target: { case: "time", value }, json: { time: new Date(millis).toISOString() } };
}
