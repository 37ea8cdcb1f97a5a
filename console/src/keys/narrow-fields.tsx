import {
  includesScope,
  NARROWABLE_SCOPES,
  type NarrowableScope,
  type NarrowScope,
  patternsOf,
  scopeProblem,
} from "#core/scope-claims.ts";
import { TextField } from "../ui/forms/fields.tsx";

/** What the user has typed for each scope: patterns, separated by spaces. */
export type NarrowTexts = Readonly<Partial<Record<NarrowableScope, string>>>;

/** The scopes of a key that is being created. */
export interface ScopeDraft {
  /** The scopes of the user's token. */
  readonly own: ReadonlySet<string>;
  readonly texts: NarrowTexts;
  /** The scopes whose checkboxes are checked. */
  readonly checked: readonly string[];
}

const FIELDS: Readonly<Record<NarrowableScope, { label: string; hint: string }>> = {
  "events.write": { label: "Publishes as", hint: "Sources, such as /billing or /billing/*" },
  "events.read": { label: "Reads", hint: "Types, such as com.acme.order.*" },
  "deliveries.pull": { label: "Pulls", hint: "Subscriptions, such as invoices" },
};

/** All scopes of the draft, or none while a field has an error. */
export function scopesOf(draft: ScopeDraft): string[] {
  if (NARROWABLE_SCOPES.some((full) => errorOf(draft, full) !== undefined)) return [];
  return [...NARROWABLE_SCOPES.flatMap((full) => typedScopes(draft, full)), ...draft.checked];
}

function typedScopes({ texts }: ScopeDraft, full: NarrowableScope): NarrowScope[] {
  return (texts[full]?.match(/\S+/g) ?? []).map((pattern): NarrowScope => `${full}:${pattern}`);
}

function errorOf(draft: ScopeDraft, full: NarrowableScope): string | undefined {
  for (const scope of typedScopes(draft, full)) {
    if (draft.checked.includes(full)) return `Uncheck ${full} below, which would lift this limit.`;
    if (scope.includes(",")) return "Separate values with spaces, not commas.";
    const problem = scopeProblem(scope);
    if (problem !== undefined) return problem;
    if (!includesScope(draft.own, scope))
      return `Your token allows only ${patternsOf(draft.own, full)?.join(" ")}`;
  }
  return undefined;
}

interface NarrowFieldsProps {
  readonly draft: ScopeDraft;
  readonly onChange: (full: NarrowableScope, text: string) => void;
}

/** A field for the patterns of each narrow scope that the user can pass on. */
export function NarrowFields({ draft, onChange }: NarrowFieldsProps) {
  const offered = NARROWABLE_SCOPES.filter((full) => patternsOf(draft.own, full)?.length !== 0);
  if (offered.length === 0) return null;
  return (
    <div className="key-details">
      {offered.map((full) => (
        <TextField
          key={full}
          {...FIELDS[full]}
          mono
          error={errorOf(draft, full)}
          value={draft.texts[full] ?? ""}
          onChange={(text) => onChange(full, text)}
        />
      ))}
    </div>
  );
}
