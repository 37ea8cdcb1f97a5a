import { useState } from "react";

import { tenantIdIn } from "#sdk/index.ts";
import { fromTimeInput, TimeField, toTimeInput } from "../admin/plan.tsx";
import { problemsOf } from "../filter/conditions.ts";
import { TextField } from "../ui/forms/fields.tsx";

const NO_LIMIT = "Leave empty for no limit.";

/** The fields of a time range. With `agoMs`, it needs a start, which is at first that long ago. */
export function useRangeFields(agoMs?: number) {
  const [sinceText, setSince] = useState(() => (agoMs === undefined ? "" : toTimeInput(Date.now() - agoMs)));
  const [untilText, setUntil] = useState("");
  const [since, until] = [fromTimeInput(sinceText), fromTimeInput(untilText)];
  const needsStart = agoMs !== undefined;
  let problem: string | undefined;
  if (needsStart && since === undefined) problem = "Enter the start of the range.";
  if (since && until && until.seconds <= since.seconds) problem = "The end must be after the start.";
  const fields = (label: string) => (
    <div className="field-row">
      <TimeField
        label={label}
        hint={needsStart ? undefined : NO_LIMIT}
        value={sinceText}
        onChange={setSince}
      />
      <TimeField label="Until" hint={NO_LIMIT} value={untilText} onChange={setUntil} />
    </div>
  );
  return { since, until, problem, fields, startAgo: (ms: number) => setSince(toTimeInput(Date.now() - ms)) };
}

/** The field for a filter that selects among the events of a subscription. */
export function useFilterField(subscription: string) {
  const [text, setText] = useState("");
  const problem = problemsOf(text, tenantIdIn(subscription))[0]?.message;
  const field = (
    <TextField
      mono
      label="Only events that match"
      placeholder='Optional, such as data.customer.id = "c-42"'
      value={text}
      onChange={setText}
      error={problem}
    />
  );
  return { filter: text.trim(), problem, field };
}
