import { Download } from "lucide-react";

import { formatBytes } from "../lib/format.ts";
import { hex, hexDump } from "../lib/hex.ts";
import { Button } from "../ui/button.tsx";
import { CodeBlock } from "../ui/details.tsx";

const MAX_HEX_BYTES = 2048;

/** Shows bytes as text if they are printable UTF-8, and otherwise as a hex dump of their beginning. */
export function BytesBlock({ bytes, label }: { readonly bytes: Uint8Array; readonly label: string }) {
  if (bytes.length === 0) return <p className="muted">Empty (0 bytes).</p>;
  const text = printable(bytes);
  if (text !== undefined) return <CodeBlock label={label} text={text} />;
  return (
    <div className="admin-hex">
      <CodeBlock label={label} text={hexDump(bytes.subarray(0, MAX_HEX_BYTES))} />
      {bytes.length > MAX_HEX_BYTES && (
        <small className="muted">
          The first {formatBytes(MAX_HEX_BYTES)} are shown. Download to get the rest.
        </small>
      )}
    </div>
  );
}

/** Shows a short byte string, such as a header value, on one line. */
export function InlineBytes({ bytes }: { readonly bytes: Uint8Array | undefined }) {
  if (bytes === undefined || bytes.length === 0)
    return <span className="muted">{bytes ? "Empty" : "None"}</span>;
  const text = printable(bytes) ?? `0x${Array.from(bytes.subarray(0, 257), hex).join("")}`;
  return <span className="mono">{text.length > 512 ? `${text.slice(0, 512)}…` : text}</span>;
}

/** Saves bytes exactly as they are. */
export function DownloadButton({
  bytes,
  fileName,
}: {
  readonly bytes: Uint8Array;
  readonly fileName: string;
}) {
  const download = (): void => {
    const url = URL.createObjectURL(new Blob([bytes.slice()], { type: "application/octet-stream" }));
    Object.assign(document.createElement("a"), { href: url, download: fileName }).click();
    URL.revokeObjectURL(url);
  };
  return (
    <Button size="small" icon={Download} onClick={download}>
      Download
    </Button>
  );
}

function printable(bytes: Uint8Array): string | undefined {
  try {
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    return /[^\P{Cc}\t\n\r]/u.test(text) ? undefined : text;
  } catch {
    return undefined;
  }
}
