import "./stats.css";

import { useQuery } from "@tanstack/react-query";
import { Square } from "lucide-react";
import { useState } from "react";

import { MEASURE_TITLES, MEASURES } from "#frontend/search/stats.ts";
import { toPlainEvent } from "#sdk/cloudevents/plain-event.ts";
import { type StatsProgress } from "#sdk/index.ts";
import { requestStats } from "#sdk/stats/stats.ts";
import { queryClient } from "../api/client.ts";
import { plural } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { ErrorNotice, Notice, Progress } from "../ui/feedback.tsx";
import { Checkbox, TextField } from "../ui/forms/fields.tsx";
import { Time } from "../ui/time.tsx";
import { search } from "./queries.ts";
import { StatsResult } from "./stats-result.tsx";
import { rangedFilter, type View } from "./view.ts";

/** The fields are in the URL, so that going back from a group's events shows the result again. */
const PARAMS = ["by", "by2", "by3", ...MEASURES];
const CLOSED = Object.fromEntries(["stats", "latest", ...PARAMS].map((name) => [name, undefined]));
const BY_LABELS = ["Group by", "Then by", "And by"];
const SUGGESTIONS = ["minute", "hour", "day", "month", "type", "source", "subject", "severity", "ext.tenant"];
const RESULT_KEPT_MS = 600_000;

interface StatsDialogProps {
  readonly view: View;
  /** About how many events match, or 0 if that is unknown. */
  readonly expected: number;
}

/** Aggregates the events that match a view, by group. */
export default function StatsDialog({ view, expected }: StatsDialogProps) {
  const params = useParams();
  const [texts, setTexts] = useState(() => PARAMS.map((name) => params.get(name) ?? ""));
  const [latest, setLatest] = useState(params.has("latest"));
  const [progress, setProgress] = useState<StatsProgress>();
  const [isStopped, setStopped] = useState(false);
  const fields = texts.map((text) => text.trim());
  const [sum, avg, min, max] = fields.slice(BY_LABELS.length).map((field) => field || undefined);
  const query = {
    filter: rangedFilter(view),
    by: fields.slice(0, BY_LABELS.length).filter((field) => field !== ""),
    sum,
    avg,
    min,
    max,
    latest,
    timeZone: useStore(zone) === "utc" ? "UTC" : undefined,
  };
  const queryKey = ["stats", query];
  const { data, dataUpdatedAt, error, isFetching, refetch } = useQuery({
    queryKey,
    queryFn: ({ signal }) =>
      requestStats({ search, toEvent: toPlainEvent }, { ...query, onProgress: setProgress }, { signal }),
    // It may scan every match, so it runs only when the user asks.
    enabled: false,
    retry: false,
    gcTime: RESULT_KEPT_MS,
    structuralSharing: false,
  });
  const start = (): void => {
    const chosen = Object.fromEntries(PARAMS.map((name, index) => [name, fields[index]]));
    setParams({ ...chosen, latest: latest ? "1" : undefined }, { replace: true });
    setProgress(undefined);
    setStopped(false);
    void refetch({ cancelRefetch: false });
  };
  const stop = (): void => {
    setStopped(true);
    void queryClient.cancelQueries({ queryKey });
  };
  const close = (): void => setParams(CLOSED, { replace: true });
  const control = (index: number) => ({
    mono: true,
    autoCapitalize: "none",
    value: texts[index]!,
    onChange(text: string) {
      setTexts(texts.with(index, text));
      setStopped(false);
    },
  });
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
      stats={data}
      query={query}
      filter={view.filter}
      readAt={dataUpdatedAt}
      params={CLOSED}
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
      description="Counts every event that matches this filter, by group or over time, and computes with its numbers exactly."
      wide
      onClose={close}
      onSubmit={start}
      footer={footer}
    >
      <CodeBlock label="Filter" text={query.filter || "All events"} />
      <div className="stats-fields">
        {BY_LABELS.map((label, index) => (
          <TextField
            key={label}
            label={label}
            list="stats-suggestions"
            placeholder={index === 0 ? "data.currency" : ""}
            {...control(index)}
          />
        ))}
      </div>
      <div className="stats-fields">
        {MEASURES.map((measure, index) => (
          <TextField
            key={measure}
            label={MEASURE_TITLES[measure]}
            placeholder={index === 0 ? "data.amount" : ""}
            {...control(BY_LABELS.length + index)}
          />
        ))}
      </div>
      <Checkbox label="Show each group's latest event" checked={latest} onChange={setLatest} />
      <datalist id="stats-suggestions">
        {SUGGESTIONS.map((field) => (
          <option key={field}>{field}</option>
        ))}
      </datalist>
      {outcome}
    </Dialog>
  );
}
