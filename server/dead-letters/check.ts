import { formatBytes } from "#core/byte-size.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";

import { type ServerContext } from "../context.ts";
import { type Finding, levelOfCount, type Report } from "../status/finding.ts";

const LARGE_BYTES = 1024n ** 3n;

/** Finds that dead letters are waiting for an operator, and that they take much space in PostgreSQL. */
export async function checkDeadLetters(context: ServerContext): Promise<Finding[] | Report> {
  const { adminDatabase, persist, deadLettersTopic } = context;
  const counts = await countDeadLetters(adminDatabase, { ...persist, letterTopic: deadLettersTopic.name });
  const count = counts.partitions.reduce((sum, { unresolved }) => sum + unresolved, 0n);
  if (count === 0n) return { findings: [], summaries: [{ part: "dead letters", detail: "none unresolved" }] };
  const title = `${count.toLocaleString("en")} unresolved dead ${count === 1n ? "letter" : "letters"}`;
  const detail = "These records could not be stored. To see them, run: weir dead-letters list";
  const level = levelOfCount(count);
  const bytes = counts.partitions.reduce((sum, { unresolvedBytes }) => sum + unresolvedBytes, 0n);
  return [
    { code: "DEAD_LETTERS_UNRESOLVED", severity: "problem", resource: "", title, detail, level },
    ...(bytes < LARGE_BYTES ? [] : [largeFinding(bytes)]),
  ];
}

function largeFinding(bytes: bigint): Finding {
  return {
    code: "DEAD_LETTERS_LARGE",
    severity: "warning",
    resource: "",
    title: `Unresolved dead letters take about ${formatBytes(bytes)} in PostgreSQL`,
    detail:
      "Weir keeps their records until they are resolved. Fix their cause, and then redrive or resolve them. " +
      "To see them, run: weir dead-letters list",
    level: levelOfCount(bytes / LARGE_BYTES),
  };
}
