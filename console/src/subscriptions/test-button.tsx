import { useMutation } from "@tanstack/react-query";
import { Send } from "lucide-react";
import { useState } from "react";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../admin/clients.ts";
import { Button } from "../ui/button.tsx";
import { Dialog } from "../ui/dialog.tsx";
import { TextField } from "../ui/forms/fields.tsx";
import { FormError } from "../ui/forms/form-error.tsx";
import { AttemptView } from "./attempt.tsx";
import { destinationOf } from "./destinations/kinds.ts";

/** The options of a call that sends a test. A webhook's timeout can be up to 60 s. */
export const TEST_CALL = { timeoutMs: 70_000 } as const;

/** Sends the test event to a webhook, shows the result, and offers to send a stored event or an example next. */
export function TestButton({ subscription }: { readonly subscription: Subscription }) {
  const [isOpen, setOpen] = useState(false);
  const [sample, setSample] = useState("");
  const { mutate, data, error, isPending } = useMutation({
    mutationFn(text: string) {
      const choice = text.startsWith("events/") ? { event: text } : { eventType: text };
      return api.subscriptions.testSubscription({ name: subscription.name, ...choice }, TEST_CALL);
    },
    onSettled: () => setOpen(true),
  });
  const close = (): void => setOpen(false);
  return (
    <>
      <Button icon={Send} scope="subscriptions.write" busy={isPending} onClick={() => mutate("")}>
        Send test
      </Button>
      {isOpen && (
        <Dialog
          wide
          title="Test result"
          description={destinationOf(subscription).address}
          onClose={close}
          footer={
            <>
              <Button icon={Send} busy={isPending} onClick={() => mutate(sample.trim())}>
                Send again
              </Button>
              <Button onClick={close}>Done</Button>
            </>
          }
        >
          {data?.attempt && <AttemptView attempt={data.attempt} />}
          <FormError error={error} values={sample} />
          <TextField
            mono
            label="Event to send next"
            placeholder="The test event"
            hint="A stored event's name, or a type that has an example. A test is signed, but not recorded or retried."
            value={sample}
            onChange={setSample}
          />
        </Dialog>
      )}
    </>
  );
}
