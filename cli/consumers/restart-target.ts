import { type RestartTarget } from "../../sdk/admin.ts";
import { parseTime } from "../command/time.ts";
import { UsageError } from "../command/usage-error.ts";

/** Where a group is to go on, as the client takes it, and as JSON has it. */
export interface ParsedTarget {
  readonly target: RestartTarget;
  readonly json: object;
}

const OFFSETS = /^\d{1,10}=\d{1,19}(,\d{1,10}=\d{1,19})*$/;

/** What `--to` says. Throws a UsageError where that is nothing. */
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
      "--to: say where the group goes on: stored, earliest, latest, a time such as 2026-11-01T09:30:00Z, or 3=1200,4=0.",
    );
  const seconds = Math.floor(millis / 1_000);
  const value = { seconds: BigInt(seconds), nanos: (millis - seconds * 1_000) * 1_000_000 };
  return { target: { case: "time", value }, json: { time: new Date(millis).toISOString() } };
}
