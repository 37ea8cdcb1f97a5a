import { ChevronDown, Copy, ExternalLink } from "lucide-react";
import { use } from "react";

import { attributeOf, type CloudEvent, type Event, formatCloudEvent } from "#sdk/index.ts";
import { config } from "../api/config.ts";
import { API_URL } from "../api/environment.ts";
import { messageOf } from "../api/errors.ts";
import { Button } from "../ui/button.tsx";
import { Menu, MenuItem } from "../ui/menu.tsx";
import { copyText, toast } from "../ui/toast.tsx";
import { bufCurlCommand, curlCommand } from "./copy-as.ts";

/** Links to the event's trace, if it has one and a trace viewer is configured. */
export function TraceLink({ event }: { readonly event: CloudEvent }) {
  const { traceUrlTemplate } = use(config);
  // Only hexadecimal digits from the event reach the URL.
  const [, traceId, spanId] =
    /^[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-/.exec(attributeOf(event, "traceparent") ?? "") ?? [];
  if (traceUrlTemplate === null || traceId === undefined || spanId === undefined) return null;
  const url = traceUrlTemplate.replaceAll("{traceId}", traceId).replaceAll("{spanId}", spanId);
  return (
    <a className="button button-ghost" href={url} target="_blank" rel="noreferrer">
      <ExternalLink /> View trace
    </a>
  );
}

/** Copies the event as JSON, or as a command that sends it. */
export function CopyAsMenu({ event }: { readonly event: Event }) {
  const copy = (format: (event: Event, apiUrl: string) => string) => (): void => {
    try {
      void copyText(format(event, API_URL));
    } catch (error) {
      toast(`Cannot copy this event: ${messageOf(error)}`);
    }
  };
  const trigger = (
    <Button icon={Copy}>
      Copy as <ChevronDown />
    </Button>
  );
  return (
    <Menu trigger={trigger}>
      <MenuItem onSelect={copy(formatCloudEvent)}>CloudEvent JSON</MenuItem>
      <MenuItem onSelect={copy(curlCommand)}>curl command</MenuItem>
      <MenuItem onSelect={copy(bufCurlCommand)}>buf curl command</MenuItem>
    </Menu>
  );
}
