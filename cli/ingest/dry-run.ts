import { formatCount, plural } from "../output/progress.ts";
import { type Checker } from "./checker.ts";
import { type InputRecord } from "./record.ts";

/** Checks every record without contacting Weir or writing a file. */
export async function dryRun(
  records: AsyncIterable<InputRecord>,
  checker: Checker,
): Promise<{ readonly summary: string; readonly refused: number }> {
  let [valid, refused] = [0, 0];
  for await (const record of records) {
    const result = checker.check(record);
    if ("event" in result) valid += 1;
    else {
      refused += 1;
      checker.reportRejection(record.line, result.rejection);
    }
  }
  const counts = `${plural(valid, "event")} would be sent, ${formatCount(refused)} refused.`;
  return { summary: `${counts} The server's time window and size limit were not checked.`, refused };
}
