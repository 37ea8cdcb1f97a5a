import { formatCount, plural } from "../output/progress.ts";
import { type AssessedFinding, type Impact, type Receiver, type Subscriptions } from "./impact.ts";

const MAX_NAMED = 10;
const MAX_FINDINGS = 50;
const LABELS = { breaking: "Breaking", unknown: "Not compared", warning: "Warning" };
const VERDICTS = {
  breaking: "the change is breaking.",
  unknown: "the change may be breaking.",
  warning: "no breaking change, but there are warnings.",
  unchecked: "no findings, but it is unchecked in whole or in part.",
  safe: "safe.",
};

/** The lines for one type: its verdict, and the details below it. */
export function describeImpact(impact: Impact): readonly string[] {
  return [
    `${impact.type}: ${VERDICTS[impact.verdict]}`,
    ...describeDetails(impact).map((line) => `  ${line}`),
  ];
}

/** The lines for a type's findings, subscriptions and notes. */
export function describeDetails({ findings, subscriptions, notes }: Impact): readonly string[] {
  const lines = findings.slice(0, MAX_FINDINGS).flatMap(describeFinding);
  if (findings.length > MAX_FINDINGS)
    lines.push(`and ${plural(findings.length - MAX_FINDINGS, "more finding")}`);
  if (subscriptions !== undefined) {
    const names = list({ ...subscriptions, own: subscriptions.own.map(describeReceiver) });
    lines.push(
      names === "" ? "No subscription gets this type." : `Subscriptions that can get this type: ${names}`,
    );
  }
  return [...lines, ...notes];
}

function describeFinding({
  severity,
  path,
  values,
  message,
  remedy,
  filters,
  templates,
  events,
}: AssessedFinding): readonly string[] {
  const lines = [`${LABELS[severity]}: ${path}: ${message}`];
  if (events !== undefined)
    lines.push(
      `  Recent events that have ${values ? "such a value" : "it"}: ${formatCount(events.matching)} of ${formatCount(events.checked)}`,
    );
  if (filters && list(filters)) lines.push(`  Filters that use it: ${list(filters)}`);
  if (templates && list(templates)) lines.push(`  Templates that use it: ${list(templates)}`);
  return [...lines, `  The safe way: ${remedy}`];
}

function describeReceiver({ name, consumers, waiting, waitingCapped }: Receiver): string {
  const facts = [`${formatCount(waiting)}${waitingCapped ? "+" : ""} waiting`];
  if (consumers?.length === 0) facts.push("no live consumer");
  else if (consumers)
    facts.push(`live consumers: ${shorten(consumers.map((each) => each || "unnamed")).join(", ")}`);
  return `${name} (${facts.join("; ")})`;
}

function list({ own, tenants }: Subscriptions): string {
  const names = shorten(own.map((name) => name.replace(/^subscriptions\//, "")));
  return [...names, ...(tenants > 0 ? [plural(tenants, "tenant subscription")] : [])].join(", ");
}

function shorten(names: readonly string[]): readonly string[] {
  return names.length > MAX_NAMED
    ? [...names.slice(0, MAX_NAMED), `${formatCount(names.length - MAX_NAMED)} more`]
    : names;
}
