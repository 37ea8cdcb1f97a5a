import { useMutation } from "@tanstack/react-query";
import { useEffect, useRef, useState } from "react";

import { type Event, formatCloudEvent } from "#sdk/index.ts";
import { download } from "../lib/download.ts";
import { formatBytes, type Instant, plural } from "../lib/format.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { FormError } from "../ui/forms/form-error.tsx";
import { Time } from "../ui/time.tsx";
import { toast } from "../ui/toast.tsx";
import { csvRecord } from "./csv.ts";
import { requestOf, search, useSearchTime } from "./queries.ts";
import { cellText, rowMaker } from "./rows.ts";
import { viewAsOf } from "./selection.ts";
import { type View } from "./view.ts";

/** The file is built in the browser's memory. */
const MAX_BYTES = 256 * 2 ** 20;

const FORMATS = [
  { value: "ndjson", label: "NDJSON" },
  { value: "csv", label: "CSV" },
] as const;
type Format = (typeof FORMATS)[number]["value"];

interface ExportProgress {
  readonly count: number;
  readonly searchedTo?: Instant | undefined;
}

interface ExportDialogProps {
  readonly view: View;
  readonly onClose: () => void;
}

/** Downloads all events that matched a view when the page's search ran. */
export default function ExportDialog({ view, onClose }: ExportDialogProps) {
  const time = useSearchTime(view);
  const searched = time === undefined ? view : viewAsOf(view, time.now);
  const [format, setFormat] = useState<Format>("ndjson");
  const [{ count, searchedTo }, setProgress] = useState<ExportProgress>({ count: 0 });
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);
  const { mutate, isPending, error, data } = useMutation({
    meta: { changesNothing: true },
    // The result is the whole file.
    gcTime: 0,
    async mutationFn() {
      running.current = new AbortController();
      setProgress({ count: 0 });
      return await exportEvents(searched, format, running.current.signal, setProgress);
    },
    onSuccess({ file, exported, isComplete }) {
      download(file, `events.${format}`);
      if (!isComplete) return;
      toast(`Exported ${plural(exported, "event")}.`);
      onClose();
    },
  });
  const footer = (
    <>
      <Button onClick={onClose}>Cancel</Button>
      <Button type="submit" variant="primary" busy={isPending}>
        {isPending ? plural(count, "event") : "Download"}
      </Button>
    </>
  );
  return (
    <Dialog
      title="Export events"
      description="Downloads every event that matches this filter."
      onClose={onClose}
      onSubmit={() => mutate()}
      footer={footer}
    >
      <CodeBlock label="Filter" text={requestOf(searched).filter || "All events"} />
      <div className="row">
        <Segmented
          label="Format"
          options={FORMATS}
          value={format}
          onChange={(chosen) => !isPending && setFormat(chosen)}
        />
        <span className="muted">
          {format === "csv"
            ? "The table's columns, for spreadsheets."
            : "One CloudEvent per line, with its payload."}
        </span>
      </div>
      {isPending && searchedTo && (
        <p className="muted">
          Searched {view.isOldestFirst ? "up" : "back"} to <Time value={searchedTo} />.
        </p>
      )}
      {data?.isComplete === false && (
        <Notice tone="warning">
          The file has only the first {plural(data.exported, "event")}, because the limit is{" "}
          {formatBytes(MAX_BYTES)}. Narrow the filter, or use the command line.
        </Notice>
      )}
      <FormError error={error} values={format} />
    </Dialog>
  );
}

async function exportEvents(
  view: View,
  format: Format,
  signal: AbortSignal,
  onProgress: (progress: ExportProgress) => void,
) {
  const columns = [...new Set(["time", "id", ...view.columns])];
  const toRow = rowMaker(columns, Infinity);
  const line = (event: Event): string => {
    if (format === "ndjson") return event.cloudEvent ? `${formatCloudEvent(event)}\n` : "";
    const row = toRow(event);
    return csvRecord(columns.map((column) => cellText(row, column)));
  };
  const parts = [new Blob([format === "csv" ? csvRecord(columns) : ""])];
  let [exported, size, isComplete] = [0, 0, true];
  const done = new AbortController();
  try {
    // The server limits how long a stream lasts.
    const options = { signal: AbortSignal.any([signal, done.signal]), timeoutMs: 0 };
    for await (const { events, searchedTo } of search.exportEvents(requestOf(view), options)) {
      const part = new Blob(events.map(line));
      size += part.size;
      isComplete = size <= MAX_BYTES;
      if (!isComplete) break;
      parts.push(part);
      exported += events.length;
      onProgress({ count: exported, searchedTo });
    }
  } finally {
    done.abort();
  }
  return { file: new Blob(parts), exported, isComplete };
}
