import "./stats.css";

import { useQuery } from "@tanstack/react-query";
import { Square } from "lucide-react";
import { useEffect, useEffectEvent, useState } from "react";

import { TIME_UNITS, valueNamesOf } from "#frontend/search/stats.ts";
import { toPlainEvent } from "#sdk/cloudevents/plain-event.ts";
import { type StatsProgress } from "#sdk/index.ts";
import { requestStats } from "#sdk/stats/stats.ts";
import { queryClient } from "../api/client.ts";
import { erasureChanges } from "../erasures/changes.ts";
import { plural } from "../lib/format.ts";
import { createStore, useStore } from "../lib/store.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { ErrorNotice, Notice, Progress } from "../ui/feedback.tsx";
import { Checkbox, TextField } from "../ui/forms/fields.tsx";
import { Time } from "../ui/time.tsx";
import { readSearchTime, search } from "./queries.ts";
import { viewAsOf } from "./selection.ts";
import { errorsOf, FIELD_ROWS, FORM_PARAMS, formOf, queryOf, type StatsForm, tidied } from "./stats-form.ts";
import { StatsResult } from "./stats-result.tsx";
import { rangedFilter, type View } from "./view.ts";

const CLOSED = Object.fromEntries(
  ["stats", "chart", "series", ...FORM_PARAMS].map((name) => [name, undefined]),
);
const GROUPINGS = [...TIME_UNITS, "type", "source", "subject", "severity", "ext.tenant"];
const RESULT_KEPT_MS = 600_000;

/** The form outlives the dialog, so that opening it again continues where the user left off. */
const lastForm = createStore<StatsForm | undefined>(undefined);

interface StatsDialogProps {
  readonly view: View;
  /** About how many events match, or 0 if that is unknown. */
  readonly expected: number;
}

/** Aggregates the events that match a view, by group. The URL has the form, and opening that URL shows its result. */
export default function StatsDialog({ view, expected }: StatsDialogProps) {
  const params = useParams();
  const isInUrl = FORM_PARAMS.some((name) => params.has(name));
  const [typed, setTyped] = useState(() => (isInUrl ? formOf(params) : (lastForm.get() ?? formOf(params))));
  useEffect(() => lastForm.set(typed), [typed]);
  const [progress, setProgress] = useState<StatsProgress>();
  const [isStopped, setStopped] = useState(false);
  const form = tidied(typed);
  const errors = errorsOf(form);
  const query = queryOf(form, rangedFilter(view));
  const queryKey = ["stats", query];
  const { data, error, isFetching, refetch } = useQuery({
    queryKey,
    async queryFn({ signal }) {
      const { now } = await readSearchTime(signal);
      const request = { ...query, filter: rangedFilter(viewAsOf(view, now)), onProgress: setProgress };
      return {
        now,
        query,
        stats: await requestStats({ search, toEvent: toPlainEvent }, request, { signal }),
      };
    },
    // It may scan every match, so it runs only when the user asks, or opens the URL of a result.
    enabled: false,
    retry: false,
    gcTime: RESULT_KEPT_MS,
    structuralSharing: false,
  });
  const start = (): void => {
    if (Object.keys(errors).length > 0) return;
    setParams(form, { replace: true });
    setProgress(undefined);
    setStopped(false);
    void refetch({ cancelRefetch: false });
  };
  const restore = useEffectEvent(() => {
    const isUnedited = JSON.stringify(form) === JSON.stringify(formOf(params));
    if (data === undefined && isInUrl && isUnedited && !isStopped) start();
  });
  // The end of an erasure drops the result.
  const { ends } = useStore(erasureChanges);
  useEffect(() => restore(), [ends]);
  const stop = (): void => {
    setStopped(true);
    void queryClient.cancelQueries({ queryKey });
  };
  const close = (): void => setParams(CLOSED, { replace: true });
  const change = (name: string, text: string): void => {
    setTyped({ ...typed, [name]: text });
    setStopped(false);
  };
  const orders = ["key", "count", ...valueNamesOf(query)].flatMap((name) => [`${name} desc`, name]);
  const read = plural(progress?.count ?? 0, "event");
  const footer = (
    <>
      <Button onClick={close}>Done</Button>
      <Button type="submit" variant="primary" busy={isFetching}>
        Calculate
      </Button>
    </>
  );

  let outcome = data && (
    <StatsResult
      key={JSON.stringify(query)}
      stats={data.stats}
      query={data.query}
      view={view}
      now={data.now}
    />
  );
  if (isFetching)
    outcome = (
      <>
        {expected > 0 && <Progress label="Events read" value={(progress?.count ?? 0) / expected} />}
        <p className="muted">
          {read} read.{" "}
          {progress && (
            <>
              Searched back to <Time value={progress.searchedTo.getTime()} />.
            </>
          )}
        </p>
        <div>
          <Button icon={Square} onClick={stop}>
            Stop
          </Button>
        </div>
      </>
    );
  else if (isStopped) outcome = <Notice tone="warning">Stopped after {read}, so there is no result.</Notice>;
  else if (error) outcome = <ErrorNotice error={error} />;
  return (
    <Dialog
      title="Group and sum"
      description="Counts every event that matches this filter, by group or over time, and computes with its values."
      wide
      onClose={close}
      onSubmit={start}
      footer={footer}
    >
      <CodeBlock label="Filter" text={query.filter || "All events"} />
      {FIELD_ROWS.map((fields) => (
        <div key={fields[0].name} className="stats-fields">
          {fields.map(({ name, ...field }) => (
            <TextField
              key={name}
              {...field}
              mono
              autoCapitalize="none"
              value={typed[name]}
              error={errors[name]}
              onChange={(text) => change(name, text)}
            />
          ))}
        </div>
      ))}
      <Checkbox
        label="Show each group's latest event"
        checked={query.latest === true}
        onChange={(isTicked) => change("latest", isTicked ? "1" : "")}
      />
      <Suggestions id="stats-groupings" values={GROUPINGS} />
      <Suggestions id="stats-orders" values={orders} />
      {outcome}
    </Dialog>
  );
}

function Suggestions({ id, values }: { readonly id: string; readonly values: readonly string[] }) {
  return (
    <datalist id={id}>
      {[...new Set(values)].map((value) => (
        <option key={value}>{value}</option>
      ))}
    </datalist>
  );
}
