import { adviceOf, type Finding } from "#runtime/finding.ts";
import { weirCommand } from "#runtime/installation.ts";
import { hideCredentials } from "#runtime/log.ts";

const LABEL_WIDTH = "problem  ".length;

/** Whether there is no problem: notes do not count. */
export function isHealthy(findings: readonly Finding[]): boolean {
  return findings.every(({ status }) => status !== "problem");
}

/** One line for each finding, one for its remedy, and a summary. */
export function formatText(found: readonly Finding[]): string {
  const findings = found.map(toPrinted);
  const lines = findings.flatMap((finding) => [
    `${finding.status.padEnd(LABEL_WIDTH)}${finding.check}: ${finding.message}`,
    ...("remedy" in finding ? [`${" ".repeat(LABEL_WIDTH)}Remedy: ${finding.remedy}`] : []),
  ]);
  const count = (status: Finding["status"]): string => {
    const { length } = findings.filter((finding) => finding.status === status);
    return `${length} ${status}${length === 1 ? "" : "s"}`;
  };
  const scope = `This checks the set-up, and that events are being stored. To see whether other work has stopped, run \`${weirCommand("status")}\`.`;
  return `${lines.map(printable).join("\n")}\n\n${scope}\n${count("problem")}, ${count("note")}.\n`;
}

/** One JSON object on one line. */
export function formatJson(findings: readonly Finding[]): string {
  const report = { ok: isHealthy(findings), findings: findings.map(toPrinted) };
  return `${JSON.stringify(report, (_key, value: unknown) => (typeof value === "string" ? printable(value) : value))}\n`;
}

/** The documented form, which has no warnings or titles, and whose remedy includes the commands. */
function toPrinted({ check, status, title, message, ...advice }: Finding): Finding {
  const remedy = adviceOf(advice);
  return {
    check,
    status: status === "warning" ? "note" : status,
    message: title === undefined ? message : `${title}. ${message}`,
    ...(remedy !== "" && { remedy }),
    ...(advice.actions && { actions: advice.actions.map(({ purpose, command }) => ({ purpose, command })) }),
  };
}

/** Findings quote tokens' claims and other servers' errors, which must not leak a credential or control a terminal. */
function printable(text: string): string {
  return hideCredentials(text).replaceAll(/[\p{Cc}\p{Bidi_Control}]/gu, " ");
}
