import "./event.css";

import { Download } from "lucide-react";
import { useMemo } from "react";

import { attributeOf, dataOf, type Event } from "#sdk/index.ts";
import { download } from "../lib/download.ts";
import { formatBytes } from "../lib/format.ts";
import { hexDump } from "../lib/hex.ts";
import { childrenOf, parseJson } from "../lib/json.ts";
import { useUrlState } from "../lib/url-state.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";
import { Notice } from "../ui/feedback.tsx";
import { Segmented } from "../ui/forms/fields.tsx";
import { Panel } from "../ui/panel.tsx";
import { Time } from "../ui/time.tsx";
import { JsonTree } from "./json-tree.tsx";

/** Larger payloads start collapsed. */
const MAX_EXPANDED_CHARACTERS = 4096;
const MAX_HEX_BYTES = 1024;

const VIEWS = [
  { value: "tree", label: "Tree" },
  { value: "raw", label: "Raw" },
] as const;

/** An event's payload: JSON as a tree, other text as it is, and binary data as a hex dump. */
export function Payload({ event }: { readonly event: Event }) {
  const { cloudEvent, dataSize, dataTypeUrl, eraseTime } = event;
  const [view, setView] = useUrlState("payload", "tree");
  const bytes = useMemo(() => dataOf(cloudEvent), [cloudEvent]);
  const text = cloudEvent?.data.case === "textData" ? cloudEvent.data.value : undefined;
  const tree = useMemo(() => {
    const json = parseJson(text ?? "");
    return json !== undefined && childrenOf(json)?.length ? json : undefined;
  }, [text]);
  if (bytes === undefined) {
    return (
      <Panel title="Payload">
        {eraseTime === undefined ? (
          <p className="muted">This event has no payload.</p>
        ) : (
          <Notice tone="warning">
            The payload, subject and extensions were erased at <Time value={eraseTime} />.
          </Notice>
        )}
      </Panel>
    );
  }
  const actions = (
    <>
      {tree !== undefined && (
        <Segmented label="Payload view" options={VIEWS} value={view} onChange={setView} />
      )}
      <Button
        variant="ghost"
        icon={Download}
        label="Download the payload"
        onClick={() => download(bytes.slice(), tree === undefined ? "payload.bin" : "payload.json")}
      />
    </>
  );
  const description = [formatBytes(dataSize), dataTypeUrl || attributeOf(cloudEvent, "datacontenttype")]
    .filter(Boolean)
    .join(" · ");
  return (
    <Panel title="Payload" description={description} actions={actions}>
      {tree !== undefined && view !== "raw" ? (
        <JsonTree value={tree} path={[]} openDepth={(text?.length ?? 0) > MAX_EXPANDED_CHARACTERS ? 0 : 4} />
      ) : (
        <CodeBlock label="Raw payload" text={text ?? hexDump(bytes.subarray(0, MAX_HEX_BYTES))} />
      )}
      {text === undefined && bytes.length > MAX_HEX_BYTES && (
        <p className="muted">
          Showing the first {formatBytes(MAX_HEX_BYTES)}. Download the payload to get the rest.
        </p>
      )}
    </Panel>
  );
}
