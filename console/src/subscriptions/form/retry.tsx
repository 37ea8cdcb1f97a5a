import { type RetryPolicy } from "#gen/weir/v1/subscription_pb.ts";
import { Checkbox, TextField } from "../../ui/forms/fields.tsx";
import { Panel } from "../../ui/panel.tsx";
import { KINDS } from "../destinations/kinds.ts";
import { isFifo } from "../destinations/sqs.tsx";
import type { Draft, FieldsProps } from "../destinations/draft.ts";
import { formatExact, type Parser } from "../destinations/values.ts";

export function readRetry(draft: Draft, { integer, duration, optionalDuration }: Parser) {
  const { isPush } = KINDS[draft.kind];
  const items = (text: string): string[] => text.split(",").filter((item) => item.trim() !== "");
  return {
    delays: items(draft.delays).map((item) => duration("retry.delays", item)),
    maxAttempts: integer("retry.max_attempts", draft.maxAttempts),
    retryStatuses: isPush
      ? items(draft.retryStatuses).map((item) => integer("retry.retry_statuses", item))
      : [],
    retryAllStatuses: isPush && draft.retryAllStatuses,
    maxAge: optionalDuration("retry.max_age", draft.maxAge),
  };
}

export function retryDetails(retry: RetryPolicy) {
  return [
    ["Retry delays", formatDelays(retry)],
    ["Maximum attempts", String(retry.maxAttempts || "")],
    ["Also retries", retry.retryAllStatuses ? "Every 4xx status but 410" : retry.retryStatuses.join(", ")],
    ["Maximum age", formatExact(retry.maxAge)],
  ] as const;
}

/** Shortens runs of equal delays: "5s, 10h × 12". */
function formatDelays({ delays }: RetryPolicy): string {
  const texts = delays.map(formatExact);
  const starts = texts.flatMap((text, index) => (text === texts[index - 1] ? [] : [index]));
  return starts
    .map((start, index) => {
      const count = (starts[index + 1] ?? texts.length) - start;
      return count === 1 ? texts[start] : `${texts[start]} × ${count}`;
    })
    .join(", ");
}

export function RetryFields({ draft, isNew, isForTenant, change, errorAt }: FieldsProps) {
  const { isPush } = KINDS[draft.kind];
  return (
    <Panel title="Retries and order">
      <div className="field-row">
        <TextField
          label="Retry delays"
          placeholder="5s, 5m, 30m, 2h, 5h, 10h, …"
          hint="One delay for each retry. The default is 18 attempts."
          value={draft.delays}
          onChange={(delays) => change({ delays })}
          error={errorAt("retry.delays")}
        />
        {isPush && (
          <TextField
            label="4xx statuses to retry"
            placeholder="None"
            hint="408, 429 and 5xx are always retried."
            value={draft.retryStatuses}
            onChange={(retryStatuses) => change({ retryStatuses })}
            error={errorAt("retry.retry_statuses")}
          />
        )}
      </div>
      {isPush && (
        <Checkbox
          label="Retry every 4xx status but 410"
          checked={draft.retryAllStatuses}
          onChange={(retryAllStatuses) => change({ retryAllStatuses })}
        />
      )}
      <TextField
        label="Maximum attempts"
        placeholder="One more than the number of delays"
        hint="With 1, a failure is not retried. If there are too few delays, the last delay repeats."
        value={draft.maxAttempts}
        onChange={(maxAttempts) => change({ maxAttempts })}
        error={errorAt("retry.max_attempts")}
      />
      <TextField
        label="Maximum age"
        placeholder="None"
        hint="Such as 15m. A delivery fails instead of being sent once it is this old, counted from when its event was published or its delay ended. This also applies to deliveries that are already waiting."
        value={draft.maxAge}
        onChange={(maxAge) => change({ maxAge })}
        error={errorAt("retry.max_age")}
      />
      <TextField
        label="Late after"
        placeholder="15m"
        hint="Weir warns when a delivery stays unfinished this long. Raise it for long handlers, periodic jobs and rate limits."
        value={draft.lateAfter}
        onChange={(lateAfter) => change({ lateAfter })}
        error={errorAt("late_after")}
      />
      {!isForTenant && (
        <Checkbox
          label="Publish an event for each permanent failure"
          checked={draft.failureEvents}
          onChange={(failureEvents) => change({ failureEvents })}
        />
      )}
      {isNew && (
        <Checkbox
          label="Deliver in order for each partition key (cannot be changed later)"
          checked={draft.ordered || isFifo(draft)}
          onChange={(ordered) => change({ ordered })}
        />
      )}
    </Panel>
  );
}
