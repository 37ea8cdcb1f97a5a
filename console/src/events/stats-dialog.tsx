import "./stats.css";

import { useQuery } from "@tanstack/react-query";
import { Square } from "lucide-react";
import { useState } from "react";

import { type StatsProgress } from "#sdk/index.ts";
import { computeStats } from "#sdk/stats/stats.ts";
import { queryClient } from "../api/client.ts";
import { plural } from "../lib/format.ts";
import { zone } from "../lib/preferences.ts";
import { useStore } from "../lib/store.ts";
import { setParams, useParams } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { ErrorNotice, Notice, Progress } from "../ui/feedback.tsx";
import { TextField } from "../ui/fields.tsx";
import { Time } from "../ui/time.tsx";
import { search } from "./queries.ts";
import { StatsResult } from "./stats-result.tsx";
import { rangedFilter, type View } from "./view.ts";

/** The fields are in the URL, so that going back from a group's events shows the result again. */
const PARAMS = ["by", "by2", "by3", "sum"];
const CLOSED = Object.fromEntries(["stats", ...PARAMS].map((name) => [name, undefined]));
const BY_LABELS = ["Group by", "Then by", "And by"];
const SUGGESTIONS = ["day", "month", "type", "source", "subject", "severity", "ext.tenant"];
const RESULT_KEPT_MS = 600_000;

interface StatsDialogProps {
  readonly view: View;
  /** About how many events match, or 0 if that is unknown. */
  readonly expected: number;
}

/** Counts and sums the events that match a view, by group. */
export default function StatsDialog({ view, expected }: StatsDialogProps) {
  const params = useParams();
  const [texts, setTexts] = useState(() => PARAMS.map((name) => params.get(name) ?? ""));
  const [progress, setProgress] = useState<StatsProgress>();
  const [isStopped, setStopped] = useState(false);
  const fields = texts.map((text) => text.trim());
  const query = {
    filter: rangedFilter(view),
    by: fields.slice(0, BY_LABELS.length).filter((field) => field !== ""),
    sum: fields.at(-1) || undefined,
    timeZone: useStore(zone) === "utc" ? "UTC" : undefined,
  };
  const queryKey = ["stats", query];
  const { data, dataUpdatedAt, error, isFetching, refetch } = useQuery({
    queryKey,
    queryFn: ({ signal }) => computeStats(search, false, { ...query, onProgress: setProgress }, { signal }),
    // It reads every match, so it runs only when the user asks.
    enabled: false,
    retry: false,
    gcTime: RESULT_KEPT_MS,
    structuralSharing: false,
  });
  const start = (): void => {
    setParams(Object.fromEntries(PARAMS.map((name, index) => [name, fields[index]])), { replace: true });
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
        Add up
      </Button>
    </>
  );

  let outcome = data && (
    <StatsResult stats={data} fields={query} filter={view.filter} readAt={dataUpdatedAt} params={CLOSED} />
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
      description="Counts every event that matches this filter, and sums a field exactly."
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
        <TextField label="Sum" placeholder="data.amount" {...control(BY_LABELS.length)} />
      </div>
      <datalist id="stats-suggestions">
        {SUGGESTIONS.map((field) => (
          <option key={field}>{field}</option>
        ))}
      </datalist>
      {outcome}
    </Dialog>
  );
}
