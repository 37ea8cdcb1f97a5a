import { type Subscription, type Webhook } from "#gen/weir/v1/subscription_pb.ts";
import { idOf } from "../../admin/values.tsx";
import { KINDS, webhookOf } from "../destinations/kinds.ts";
import { limitsDraft } from "../destinations/limits.tsx";
import { pullDraft } from "../destinations/pull.tsx";
import { sqsDraft } from "../destinations/sqs.tsx";
import { webhookDraft } from "../destinations/webhook.tsx";
import { readRetry, retryDraft } from "./retry.tsx";
import { createParser } from "./values.ts";

/** A subscription as it is typed into the form, with the fields of every kind. An empty text means the server's default. */
export type Draft = Readonly<ReturnType<typeof draftOf>>;

/** What each part of the form needs. */
export interface FieldsProps {
  readonly draft: Draft;
  readonly isNew: boolean;
  /** The webhook as it was before this edit. */
  readonly stored: Webhook | undefined;
  readonly change: (changes: Partial<Draft>) => void;
  /** The problem with the field at a path such as "webhook.url". */
  readonly errorAt: (path: string) => string | undefined;
}

/** The draft of an existing subscription, or an empty one. */
export function draftOf(subscription?: Subscription) {
  const {
    name = "",
    description = "",
    filter = "",
    ordered = false,
    retry,
    destination,
  } = subscription ?? {};
  return {
    id: idOf(name),
    description,
    filter,
    kind: destination?.case ?? "webhook",
    ordered,
    ...retryDraft(retry),
    ...webhookDraft(webhookOf(subscription)),
    ...sqsDraft(destination?.case === "sqs" ? destination.value : undefined),
    ...limitsDraft(destination?.case === "pull" ? undefined : destination?.value),
    ...pullDraft(destination?.case === "pull" ? destination.value : undefined),
  };
}

/** Converts a draft to a message. `problems` has the texts that cannot be parsed. All other checks are the server's. */
export function readDraft(draft: Draft) {
  const parser = createParser();
  const kind = KINDS[draft.kind];
  const subscription = {
    description: draft.description,
    filter: draft.filter.trim(),
    ordered: draft.ordered,
    retry: readRetry(draft, parser),
    destination: kind.read(draft, parser),
  };
  return { subscription, secret: kind.secretOf?.(draft) ?? "", problems: parser.problems };
}
