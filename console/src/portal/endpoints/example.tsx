import { useMutation } from "@tanstack/react-query";
import { Send } from "lucide-react";
import { useState } from "react";

import { type Subscription, WebhookFormat } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../../admin/clients.ts";
import { AttemptView } from "../../subscriptions/attempt.tsx";
import { webhookOf } from "../../subscriptions/destinations/kinds.ts";
import { TEST_CALL } from "../../subscriptions/test-button.tsx";
import { Button } from "../../ui/button.tsx";
import { Dialog } from "../../ui/dialog.tsx";
import { ErrorNotice } from "../../ui/feedback.tsx";
import { Select } from "../../ui/forms/fields.tsx";
import { useCatalogue } from "../queries.ts";
import { RequestView, withExamples } from "../request.tsx";
import { addressOf } from "./labels.tsx";
import { includesType, selectionOf } from "./selection.ts";

interface ExampleDialogProps {
  readonly endpoint: Subscription;
  /** The name of a stored event to send instead of a type's example. */
  readonly event?: string;
  readonly onClose: () => void;
}

/** Sends one signed request to an endpoint, and shows the response. */
export function ExampleDialog({ endpoint, event, onClose }: ExampleDialogProps) {
  const catalogue = useCatalogue();
  const { patterns } = selectionOf(endpoint.filter);
  const types = withExamples(catalogue.data ?? []).map(({ type }) => type);
  const [chosen, setChosen] = useState<string>();
  // Without any example, the server sends its own test event.
  const eventType = chosen ?? types.find((type) => includesType(patterns, type)) ?? types[0] ?? "";
  const sample = event === undefined ? { eventType } : { event };
  const { mutate, reset, data, error, isPending } = useMutation({
    mutationFn: () => api.subscriptions.testSubscription({ name: endpoint.name, ...sample }, TEST_CALL),
  });
  const { format = WebhookFormat.JSON, template = "" } = webhookOf(endpoint) ?? {};
  return (
    <Dialog
      wide
      title={event === undefined ? "Send an example" : "Send this event"}
      description={`One signed request to ${addressOf(endpoint)}. It is not retried, or listed as a delivery.`}
      onClose={onClose}
      footer={
        <>
          <Button onClick={onClose}>Done</Button>
          <Button
            variant="primary"
            icon={Send}
            busy={isPending || catalogue.isLoading}
            onClick={() => mutate()}
          >
            Send
          </Button>
        </>
      }
    >
      {event === undefined && types.length > 0 && (
        <Select
          label="Event type"
          options={types.map((type) => ({ value: type, label: type }))}
          value={eventType}
          onChange={(type) => {
            setChosen(type);
            reset();
          }}
        />
      )}
      {!catalogue.isLoading && <RequestView format={format} template={template} sample={sample} />}
      <div role="status">{data?.attempt && <AttemptView attempt={data.attempt} />}</div>
      <ErrorNotice error={error} />
    </Dialog>
  );
}
