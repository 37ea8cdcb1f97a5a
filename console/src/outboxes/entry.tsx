import { useQuery } from "@connectrpc/connect-query";
import { useLocation } from "wouter";

import {
  OutboxAdminService,
  type OutboxEntry,
  OutboxEntryState,
  type RecordedEvent,
} from "#gen/weir/admin/v1/outbox_pb.ts";
import { BytesBlock, DownloadButton } from "../admin/bytes.tsx";
import { DetailPage, useHrefWith } from "../admin/navigation.tsx";
import { EventLink, idOf, labelOf, Position } from "../admin/values.tsx";
import { formatBytes, plural } from "../lib/format.ts";
import { Details } from "../ui/details.tsx";
import { Badge, Notice, type Tone } from "../ui/feedback.tsx";
import { Loaded, Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { OutboxEntryActions } from "./entry-actions.tsx";

const TONES: Partial<Record<OutboxEntryState, Tone>> = {
  [OutboxEntryState.PUBLISHED]: "success",
  [OutboxEntryState.POISONED]: "danger",
};

/** One outbox entry, with its event as it was recorded. */
export function EntryDetail({ name }: { readonly name: string }) {
  const query = useQuery(
    OutboxAdminService.method.getOutboxEntry,
    { name },
    // Only a pending entry changes by itself, and its payload may be large.
    { refetchInterval: ({ state }) => state.data?.entry?.state === OutboxEntryState.PENDING && 3000 },
  );
  const [, navigate] = useLocation();
  const outbox = name.split("/", 2).join("/");
  const parent = { label: `Outbox ${idOf(outbox)}`, href: useHrefWith()({ name: outbox }) };
  const state = query.data?.entry?.state;
  return (
    <DetailPage
      title={`Entry ${idOf(name)}`}
      parent={parent}
      status={
        state !== undefined && <Badge tone={TONES[state] ?? "info"}>{labelOf(OutboxEntryState, state)}</Badge>
      }
      actions={
        state === OutboxEntryState.POISONED && (
          <OutboxEntryActions name={name} onDiscarded={() => navigate(parent.href)} />
        )
      }
    >
      <Loaded query={query}>{({ entry }) => entry && <Entry entry={entry} />}</Loaded>
    </DetailPage>
  );
}

function Entry({ entry }: { readonly entry: OutboxEntry }) {
  return (
    <>
      {entry.failures > 0 && entry.state !== OutboxEntryState.PUBLISHED && (
        <Notice tone={TONES[entry.state] ?? "warning"}>
          <strong>Rejected {plural(entry.failures, "time")}:</strong> {entry.lastError}
        </Notice>
      )}
      <div className="admin-split">
        <div className="stack">{entry.recordedEvent && <Recorded event={entry.recordedEvent} />}</div>
        <Panel title="History">
          <Details
            items={[
              ["Event", <EventLink name={entry.event} />],
              ["Recorded", <Time value={entry.recordTime} precise />],
              ["Next attempt", entry.nextAttemptTime && <Time value={entry.nextAttemptTime} relative />],
              ["Poisoned", entry.poisonTime && <Time value={entry.poisonTime} precise />],
              ["Published", entry.publishTime && <Time value={entry.publishTime} precise />],
              ["Record", entry.position && <Position value={entry.position} />],
            ]}
          />
        </Panel>
      </div>
    </>
  );
}

function Recorded({ event: { attributes, data, dataOmitted } }: { readonly event: RecordedEvent }) {
  const absent = dataOmitted
    ? "The payload is not shown, because it exceeds the size limit or your token lacks the events.read scope."
    : "The event has no payload.";
  return (
    <>
      <Panel title="Attributes" description="As the application recorded them">
        <Details items={Object.entries(attributes).map(([name, value]) => [name, <code>{value}</code>])} />
      </Panel>
      <Panel
        title="Payload"
        description={data && formatBytes(data.length)}
        actions={data && <DownloadButton bytes={data} fileName="payload.bin" />}
      >
        {data ? <BytesBlock label="Payload" bytes={data} /> : <p className="muted">{absent}</p>}
      </Panel>
    </>
  );
}
