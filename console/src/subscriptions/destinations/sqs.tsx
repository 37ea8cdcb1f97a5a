import { type SqsQueue } from "#gen/weir/v1/subscription_pb.ts";
import { Notice } from "../../ui/feedback.tsx";
import { TextField } from "../../ui/forms/fields.tsx";
import type { Draft, FieldsProps } from "./draft.ts";
import type { DestinationKind } from "./destination-kind.ts";
import { limitDetails, LimitFields, readLimits } from "./limits.tsx";

export const SQS: DestinationKind<SqsQueue> = {
  label: "Amazon SQS",
  receiver: "queue",
  isPush: true,
  hasSigningKey: false,
  addressInPortal: ({ queueUrl }) => queueUrl,
  missingCredentials: (queue) => queue.missingCredentials,
  details: (queue) => [
    ["Queue", <code>{queue.queueUrl}</code>],
    ["Region", queue.region],
    ["Access key", <code>{queue.accessKeyId}</code>],
    ...limitDetails(queue),
  ],
  read: (draft, parser) => ({
    case: "sqs",
    value: {
      queueUrl: draft.queueUrl.trim(),
      region: draft.region.trim(),
      accessKeyId: draft.accessKeyId.trim(),
      secretAccessKey: draft.secretAccessKey.trim(),
      ...readLimits(draft, parser),
    },
  }),
  Fields: SqsFields,
};

export function isFifo({ kind, queueUrl }: Draft): boolean {
  return kind === "sqs" && queueUrl.trim().endsWith(".fifo");
}

function SqsFields(props: FieldsProps) {
  return (
    <>
      <QueueFields {...props} />
      {!props.isNew && isFifo(props.draft) && !props.draft.ordered && (
        <Notice tone="warning">
          A FIFO queue keeps the order in which events reach it. That is the events' original order only if
          the subscription delivers in order.
        </Notice>
      )}
      <LimitFields {...props} />
    </>
  );
}

/** The queue and its access key. */
export function QueueFields({ draft, change, errorAt }: FieldsProps) {
  const field = (key: "queueUrl" | "region" | "accessKeyId" | "secretAccessKey", path: string) => ({
    mono: true,
    value: draft[key],
    onChange: (value: string) => change({ [key]: value }),
    error: errorAt(`sqs.${path}`),
  });
  return (
    <>
      <TextField
        label="Queue URL"
        placeholder="https://sqs.eu-west-1.amazonaws.com/123456789012/orders"
        hint="A standard or FIFO queue. Each event becomes one message."
        {...field("queueUrl", "queue_url")}
      />
      <TextField label="Region" placeholder="The region in the URL" {...field("region", "region")} />
      <div className="field-row">
        <TextField
          label="Access key ID"
          hint="It needs only sqs:SendMessage."
          {...field("accessKeyId", "access_key_id")}
        />
        <TextField
          label="Secret access key"
          placeholder={secretPlaceholder(draft)}
          hint="It is never shown again."
          {...field("secretAccessKey", "secret_access_key")}
        />
      </div>
    </>
  );
}

function secretPlaceholder({ storedQueue: stored, queueUrl, accessKeyId }: Draft): string | undefined {
  if (stored === undefined) return undefined;
  const isKept =
    stored.missingCredentials.length === 0 &&
    stored.accessKeyId === accessKeyId.trim() &&
    URL.parse(queueUrl)?.origin === URL.parse(stored.queueUrl)?.origin;
  return isKept ? "Empty keeps the stored value" : "Enter it again";
}
