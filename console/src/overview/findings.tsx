import { create } from "@bufbuild/protobuf";
import { useQuery } from "@connectrpc/connect-query";

import {
  type Finding,
  FindingSchema,
  FindingSeverity,
  type PartSummary,
  StatusService,
} from "#gen/weir/admin/v1/status_pb.ts";
import { messageOf } from "../api/errors.ts";
import { withCode } from "../api-reference/prose.tsx";
import { useMissingScope } from "../auth/session.ts";
import { formatTime, plural } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { Notice, type Tone } from "../ui/feedback.tsx";
import { Action, pageOf } from "./actions.tsx";

/** A problem or warning that a page explains. */
export interface Problem {
  readonly tone: Tone;
  readonly finding: Finding;
  readonly page: string;
  readonly href: string;
}

const MAX_NOTES = 5;

/** What the findings of a part concern if they name no resource. */
const COLLECTIONS: Readonly<Record<string, string>> = {
  "dead letters": "deadLetters",
  "skipped events": "consumers",
  tenants: "tenants/-/subscriptions",
};

/**
 * The server's findings, most urgent first, and the checks that it skipped. `isClear` means that it has made every check,
 * and found nothing worse than notes.
 */
export function useFindings(): {
  readonly findings: readonly Finding[];
  readonly skipped: readonly PartSummary[];
  readonly isClear: boolean;
} {
  const missing = [
    useMissingScope("admin.read"),
    useMissingScope("subscriptions.read"),
    useMissingScope("sources.read"),
  ];
  const options = { enabled: missing.includes(undefined), refetchInterval: 10_000 };
  const { data, error } = useQuery(StatusService.method.getStatus, {}, options);
  const findings = error
    ? [create(FindingSchema, { title: "The status could not be checked", detail: messageOf(error) })]
    : data?.findings;
  const skipped = data?.summaries.filter((each) => each.skipped) ?? [];
  return {
    findings: findings ?? [],
    skipped,
    isClear: skipped.length === 0 && (findings?.every(isNote) ?? false),
  };
}

/** The problems and warnings that have a page. */
export function problemsOf(findings: readonly Finding[]): Problem[] {
  return findings.flatMap((each) => {
    const link = linkOf(each);
    return link && !isNote(each) ? { ...link, tone: toneOf(each), finding: each } : [];
  });
}

/** The problems and warnings that have no page, in full. */
export function Banners({ findings }: { readonly findings: readonly Finding[] }) {
  return findings
    .filter((each) => !isNote(each) && linkOf(each) === undefined)
    .map((each) => (
      <Notice key={each.code + each.resource} tone={toneOf(each)}>
        <strong>{each.title}.</strong> <Advice finding={each} />
      </Notice>
    ));
}

/** The first few notes. */
export function Notes({ findings }: { readonly findings: readonly Finding[] }) {
  const notes = findings.filter(isNote);
  if (notes.length === 0) return null;
  return (
    <Notice>
      {notes.slice(0, MAX_NOTES).map((each) => (
        <div key={each.code + each.resource}>
          <strong>{each.title}.</strong> <Advice finding={each} />
        </div>
      ))}
      {notes.length > MAX_NOTES && `${plural(notes.length - MAX_NOTES, "more note")} not shown`}
    </Notice>
  );
}

/** The checks that were skipped, with one line for each reason. */
export function Skipped({ parts }: { readonly parts: readonly PartSummary[] }) {
  if (parts.length === 0) return null;
  return (
    <Notice>
      {Array.from(
        Map.groupBy(parts, ({ detail }) => detail),
        ([detail, alike]) => (
          <div key={detail}>
            <strong>Skipped checks:</strong> {alike.map(({ part }) => part).join(", ")} ({detail})
          </div>
        ),
      )}
    </Notice>
  );
}

/** What a finding says, in full. Its last error comes from another system, and so stays plain text. */
export function Advice({ finding }: { readonly finding: Finding }) {
  const { explanation, actions, lastError, since } = finding;
  return (
    <>
      {since && `Since ${formatTime(since, zone.get())}. `}
      {lastError && `Last error: ${lastError.replace(/\.?$/, ".")} `}
      {withCode(explanation)}
      {actions.map((action) => (
        <Action key={action.command} action={action} />
      ))}
    </>
  );
}

function linkOf({ resource, part }: Finding): Pick<Problem, "page" | "href"> | undefined {
  return pageOf(resource || (COLLECTIONS[part] ?? part));
}

/** Whether a finding is only for information. A skip pages nobody, but it waits for someone's decision. */
export function isNote({ severity, code }: Finding): boolean {
  return severity === FindingSeverity.NOTE && code !== "EVENTS_SKIPPED";
}

/** The colour of a problem or warning. */
export function toneOf({ severity }: Finding): Tone {
  return severity === FindingSeverity.WARNING || severity === FindingSeverity.NOTE ? "warning" : "danger";
}
