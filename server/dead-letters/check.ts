import { formatBytes } from "#core/byte-size.ts";
import { countDeadLetters } from "#postgres/dead-letters/counts.ts";

import { type ServerContext } from "../context.ts";
import { type StatusFinding, levelOfCount, type Report } from "../status/finding.ts";

const LARGE_BYTES = 1024n ** 3n;
const actions = [
  { purpose: "To see them", command: "weir dead-letters list", kind: "VIEW", resource: "deadLetters" },
] as const;

/** Finds that dead letters are waiting for an operator, and that they take much space in PostgreSQL. */
export async function checkDeadLetters(context: ServerContext): Promise<StatusFinding[] | Report> {
  const { adminDatabase, persist, deadLettersTopic } = context;
  const counts = await countDeadLetters(adminDatabase, { ...persist, letterTopic: deadLettersTopic.name });
  const count = counts.partitions.reduce((sum, { unresolved }) => sum + unresolved, 0n);
  if (count === 0n) return { findings: [], summaries: [{ part: "dead letters", detail: "none unresolved" }] };
  const title = `${count.toLocaleString("en")} unresolved dead ${count === 1n ? "letter" : "letters"}`;
  const message = "These records could not be stored.";
  const level = levelOfCount(count);
  const bytes = counts.partitions.reduce((sum, { unresolvedBytes }) => sum + unresolvedBytes, 0n);
  return [
    { code: "DEAD_LETTERS_UNRESOLVED", status: "problem", resource: "", title, message, actions, level },
    ...(bytes < LARGE_BYTES ? [] : [largeFinding(bytes)]),
  ];
}

function largeFinding(bytes: bigint): StatusFinding {
  return {
    code: "DEAD_LETTERS_LARGE",
    status: "warning",
    resource: "",
    title: `Unresolved dead letters take about ${formatBytes(bytes)} in PostgreSQL`,
    message: "Weir keeps their records until they are resolved.",
    remedy: "Fix their cause, and then redrive or resolve them.",
    actions,
    level: levelOfCount(bytes / LARGE_BYTES),
  };
}
