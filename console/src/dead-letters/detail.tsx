import { useQuery } from "@connectrpc/connect-query";
import { Check, RotateCcw } from "lucide-react";
import { useState } from "react";

import {
  type DeadLetter,
  DeadLetterAdminService,
  DeadLetterState,
  type DeadRecord,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { BytesBlock, DownloadButton, InlineBytes } from "../admin/bytes.tsx";
import { DetailPage, useHrefWith } from "../admin/navigation.tsx";
import { EventLink, Position } from "../admin/values.tsx";
import { formatBytes, humanize } from "../lib/format.ts";
import { Button, CopyButton } from "../ui/button.tsx";
import { Details } from "../ui/details.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { REASONS, StateBadge } from "./labels.tsx";
import { ReplayDialog } from "./replay-dialog.tsx";
import { ResolveDialog } from "./resolve-dialog.tsx";

/** One dead letter: why it failed, and its exact record. */
export function DeadLetterDetail({ name }: { readonly name: string }) {
  const query = useQuery(DeadLetterAdminService.method.getDeadLetter, { name });
  const [isReplaying, setReplaying] = useState(false);
  const [isResolving, setResolving] = useState(false);
  const letter = query.data?.deadLetter;
  const [partition, offset] = name.split(":").slice(-2);
  return (
    <DetailPage
      title={offset === undefined ? name : `Partition ${partition}, offset ${offset}`}
      parent={{ label: "Dead letters", href: useHrefWith()({ name: undefined }) }}
      status={letter && <StateBadge letter={letter} />}
      actions={
        <>
          <CopyButton text={name} label="Copy the name" />
          <Button
            icon={Check}
            scope="admin.write"
            disabled={letter === undefined}
            disabledReason={
              letter && letter.state !== DeadLetterState.UNRESOLVED
                ? "It does not need attention."
                : undefined
            }
            onClick={() => setResolving(true)}
          >
            Resolve…
          </Button>
          <Button
            variant="primary"
            icon={RotateCcw}
            scope="admin.write"
            disabled={letter === undefined}
            disabledReason={letter?.origin.case === "foreign" ? "Weir did not write this record." : undefined}
            onClick={() => setReplaying(true)}
          >
            Replay…
          </Button>
        </>
      }
    >
      <Panel title="Why it was not stored" query={query}>
        {({ deadLetter }) =>
          deadLetter && (
            <Details
              items={[
                ["Reason", <strong>{humanize(deadLetter.reason || "FOREIGN_RECORD")}</strong>],
                ["Problem", deadLetter.detail],
                deadLetter.state === DeadLetterState.REPLAYED && deadLetter.event !== ""
                  ? ["Replayed as", <EventLink name={deadLetter.replayEvent || deadLetter.event} />]
                  : ["What to do", REASONS.get(deadLetter.reason)],
              ]}
            />
          )
        }
      </Panel>
      {letter && (
        <div className="admin-split">
          <div className="stack">{letter.record && <Record record={letter.record} />}</div>
          <Origin letter={letter} />
        </div>
      )}
      {isReplaying && letter && <ReplayDialog letters={[letter]} onClose={() => setReplaying(false)} />}
      {isResolving && <ResolveDialog selection={{ names: [name] }} onClose={() => setResolving(false)} />}
    </DetailPage>
  );
}

function Record({ record: { key, value, headers } }: { readonly record: DeadRecord }) {
  return (
    <>
      <Panel
        title="Original value"
        description={value && formatBytes(value.length)}
        actions={value && <DownloadButton bytes={value} fileName="dead-letter.bin" />}
      >
        {value ? (
          <BytesBlock label="Value" bytes={value} />
        ) : (
          <p className="muted">The record has no value.</p>
        )}
      </Panel>
      <Panel title="Key and headers">
        <Details
          items={[
            ["Record key", <InlineBytes bytes={key} />],
            ...headers.map((header) => [header.name, <InlineBytes bytes={header.value} />] as const),
          ]}
        />
      </Panel>
    </>
  );
}

function Origin({ letter }: { readonly letter: DeadLetter }) {
  const log = letter.origin.case === "log" ? letter.origin.value : undefined;
  return (
    <Panel title="Origin">
      <Details
        items={[
          ["Event", letter.event && <EventLink name={letter.event} />],
          ["Source", letter.source],
          ["ID", letter.id],
          ["Type", letter.type],
          ["Subject", letter.subject],
          ["Sender", letter.principal],
          ["Written", log && <Time value={log.recordTime} precise />],
          ["Dead-lettered", <Time value={letter.time} precise />],
          ["Failed replay", letter.attempt > 0 ? `Number ${letter.attempt}` : undefined],
          ["Last replayed", letter.replayTime && <Time value={letter.replayTime} precise />],
          ["Dismissed", letter.dismissal && <Time value={letter.dismissal.time} precise />],
          ["Dismissed by", letter.dismissal?.principal],
          ["Note", letter.dismissal?.note],
          ["Consumer group", log && <code>{log.group}</code>],
          ["Record", <Position value={letter.origin.value?.position} />],
          ["Dead letter", letter.letterPosition && <Position value={letter.letterPosition} />],
        ]}
      />
    </Panel>
  );
}
