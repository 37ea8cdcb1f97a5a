import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { useState } from "react";

import { type Event } from "#gen/weir/v1/event_pb.ts";
import { SubscriptionService, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { weirErrorOf } from "#sdk/index.ts";
import { CodeBlock } from "../../ui/details.tsx";
import { Notice } from "../../ui/feedback.tsx";
import { Select } from "../../ui/forms/fields.tsx";
import { Loaded, Panel } from "../../ui/panel.tsx";
import type { Draft } from "./draft.ts";
import { useDebounced } from "../../lib/use-debounced.ts";

interface Props {
  readonly draft: Draft;
  /** The events to choose from. Without any, the test event is shown. */
  readonly events: readonly Event[];
}

/** The body that the webhook would get for a stored event. It follows the format and the template as they are typed. */
export function RequestPreview({ draft: { format, template }, events }: Props) {
  // The choice is kept while newer events push it out of the list.
  const [chosen, setChosen] = useState<Event>();
  const choices = new Map([...events, ...(chosen ? [chosen] : [])].map((each) => [each.name, each]));
  const event = (chosen ?? events[0])?.name ?? "";
  const debounced = useDebounced(template);
  const query = useQuery(
    SubscriptionService.method.previewWebhook,
    { webhook: { format, template: format === WebhookFormat.TEMPLATE ? debounced : "" }, event },
    { placeholderData: keepPreviousData },
  );
  const problem = weirErrorOf(query.error)?.violations[0]?.description;
  return (
    <Panel title="Request" description={query.data?.headers["content-type"]}>
      {choices.size > 0 ? (
        <Select
          label="Event to preview"
          options={[...choices.values()].map(({ name, cloudEvent }) => ({
            value: name,
            label: `${cloudEvent?.type} (${cloudEvent?.id})`,
          }))}
          value={event}
          onChange={(name) => setChosen(choices.get(name))}
        />
      ) : (
        <p className="muted">No recent event matches, so this shows the test event.</p>
      )}
      {problem === undefined ? (
        <Loaded query={query}>{({ body }) => <CodeBlock label="Request body" text={body} />}</Loaded>
      ) : (
        <Notice tone="warning">{problem}</Notice>
      )}
    </Panel>
  );
}
