import { ArrowUp, Pause, Play, Radio } from "lucide-react";
import { type ReactNode, useEffect, useRef, useState } from "react";

import { messageOf } from "../api/errors.ts";
import { session } from "../auth/session.ts";
import { type ErasureChanges, erasureChanges } from "../erasures/changes.ts";
import { formatCount, plural } from "../lib/format.ts";
import { createStore, type Store, useStore } from "../lib/store.ts";
import { Button } from "../ui/button.tsx";
import { Badge, EmptyState, ErrorNotice, Notice } from "../ui/feedback.tsx";
import { Panel } from "../ui/panel.tsx";
import { forgetSearches, useAddedColumns } from "./queries.ts";
import { dataColumns } from "./rows.ts";
import { EventTable } from "./table.tsx";
import { createLiveTail, type LiveTail, MAX_TAIL_ROWS, type TailState } from "./tail.ts";
import { type View } from "./view.ts";

const STATUS = {
  connecting: { tone: "neutral", label: "Connecting" },
  live: { tone: "success", label: "Connected" },
  behind: { tone: "warning", label: "Delayed" },
  reconnecting: { tone: "warning", label: "Reconnecting" },
  failed: { tone: "danger", label: "Stopped" },
} as const;

interface LiveResultsProps {
  readonly view: View;
  readonly title: string;
  /** More controls for the panel's header. */
  readonly controls?: ReactNode;
}

/** The latest tail, with the user's place in it. It outlives the page, so that going back from an event returns there. */
let kept: KeptTail | undefined;

interface KeptTail {
  readonly key: string;
  readonly tail: LiveTail;
  readonly paused: Store<boolean>;
  readonly selection: Store<string | undefined>;
  readonly lastShown: Store<TailState>;
}

/** The kept tail, or a new one if the user, the filter or `erasures` differs from that tail's. */
function keptTail(filter: string, erasures: ErasureChanges): KeptTail {
  const key = JSON.stringify([session.get()?.subject, filter, erasures]);
  if (kept?.key === key) return kept;
  const tail = createLiveTail(filter);
  const selection = createStore<string | undefined>(undefined);
  kept = { key, tail, selection, paused: createStore(false), lastShown: createStore(tail.state.get()) };
  return kept;
}

/** The live tail. Its rows hold still while the user points at them, selects one, scrolls or pauses. */
export function LiveResults(props: LiveResultsProps) {
  useEffect(forgetSearches, []);
  // A tail that is being read starts over when an erasure ends, and not at each of its steps.
  const [{ steps }] = useState(erasureChanges.get);
  const { ends } = useStore(erasureChanges);
  const { key, ...current } = keptTail(props.view.filter, { steps, ends });
  return <TailPanel key={key} {...props} {...current} />;
}

function TailPanel(props: LiveResultsProps & Omit<KeptTail, "key">) {
  const { view, title, controls, tail, paused, selection, lastShown } = props;
  const [attempt, setAttempt] = useState(0);
  const [latest, isPaused, selected] = [useStore(tail.state), useStore(paused), useStore(selection)];
  const [shown, setShown] = useState(lastShown.get);
  useEffect(() => lastShown.set(shown), [lastShown, shown]);
  const [isPointing, setPointing] = useState(false);
  const [isAtTop, setAtTop] = useState(true);
  const scroller = useRef<HTMLDivElement>(null);
  const rows = useAddedColumns(view, shown.rows);

  const paths = JSON.stringify(dataColumns(view.columns));
  useEffect(() => {
    const stop = new AbortController();
    void tail.follow(JSON.parse(paths) as string[], stop.signal);
    return () => stop.abort();
  }, [tail, paths, attempt]);

  const isFrozen = isPaused || (shown.rows.length > 0 && (isPointing || !isAtTop || selected !== undefined));
  if (!isFrozen && shown !== latest) setShown(latest);
  const waiting = latest.received - shown.received;
  const resume = (): void => {
    paused.set(false);
    selection.set(undefined);
    scroller.current?.scrollTo({ top: 0 });
  };

  const status = latest.status === "live" && latest.isBehind ? "behind" : latest.status;
  const { tone, label } = STATUS[status];
  const description = (
    <span className="row" data-testid="tail-status" data-received={latest.received}>
      <span role="status" title={latest.error === undefined ? undefined : messageOf(latest.error)}>
        <Badge tone={tone}>{label}</Badge>
      </span>
      <span className="truncate tail-count">
        {formatCount(latest.received)} received
        {latest.received > MAX_TAIL_ROWS && `, keeping the latest ${formatCount(MAX_TAIL_ROWS)}`}
      </span>
    </span>
  );
  const actions = (
    <>
      {waiting > 0 && (
        <Button size="small" variant="primary" icon={ArrowUp} className="tail-count" onClick={resume}>
          {plural(waiting, "new event")}
        </Button>
      )}
      <Button
        size="small"
        variant="ghost"
        icon={isPaused ? Play : Pause}
        onClick={isPaused ? resume : () => paused.set(true)}
      >
        {isPaused ? "Resume" : "Pause"}
      </Button>
      {controls}
    </>
  );
  return (
    <Panel title={title} className="events-results" description={description} actions={actions} flush>
      {latest.status === "failed" && (
        <ErrorNotice error={latest.error} onRetry={() => setAttempt(attempt + 1)} />
      )}
      {latest.status === "reconnecting" && shown.rows.length === 0 && (
        <Notice tone="warning">{messageOf(latest.error)}</Notice>
      )}
      {status === "behind" && <Notice tone="warning">Storing is behind, so new events appear late.</Notice>}
      <div
        className="tail-rows"
        onPointerEnter={() => setPointing(true)}
        onPointerLeave={() => setPointing(false)}
      >
        {shown.rows.length > 0 && (
          <EventTable
            rows={rows}
            columns={view.columns}
            scroller={scroller}
            selected={selected}
            onSelect={selection.set}
            onScroll={setAtTop}
          />
        )}
        {shown.rows.length === 0 && latest.status === "live" && (
          <EmptyState icon={Radio} title="Waiting for events">
            Matching events appear here as soon as they are stored.
          </EmptyState>
        )}
      </div>
    </Panel>
  );
}
