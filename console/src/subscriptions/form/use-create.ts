import { type MessageInitShape } from "@bufbuild/protobuf";
import { useRef } from "react";

import {
  type CreateSubscriptionRequestSchema,
  Signature,
  type Subscription,
} from "#gen/weir/v1/subscription_pb.ts";
import { api } from "../../admin/clients.ts";
import { isOutcomeUnknown, unlessNotFound } from "../../api/errors.ts";
import { randomSecret } from "../../lib/secret.ts";
import { isSame } from "../../ui/forms/merge.ts";
import { destinationOf, webhookOf } from "../destinations/kinds.ts";

type Request = MessageInitShape<typeof CreateSubscriptionRequestSchema>;

/** A subscription that a form has saved. */
export interface Saved {
  readonly name: string;
  /** The signing secret, if it was generated. */
  readonly newSecret: string;
  /** Set if the subscription is not what the form now holds. */
  readonly note?: string | undefined;
}

interface Attempt {
  readonly request: Request;
  readonly preview: Subscription;
  readonly newSecret: string;
}

const EDITED_SINCE =
  "Your earlier attempt had succeeded. Your later changes were not saved, so use Edit to make them.";

/**
 * Returns a function that creates a subscription, unless `accepts` rejects the server's warnings. The secret is generated
 * here, so that it can be shown even if the response is lost.
 */
export function useCreate(accepts: (warnings: readonly string[]) => boolean) {
  const unanswered = useRef<Attempt>(undefined);
  return async (request: Request): Promise<Saved | undefined> => {
    const earlier = unanswered.current && (await findCreated(unanswered.current));
    if (earlier)
      return { ...earlier, note: isSame(unanswered.current!.request, request) ? undefined : EDITED_SINCE };

    const validated = await api.subscriptions.createSubscription({ ...request, validateOnly: true });
    if (!accepts(validated.warnings)) return undefined;
    const preview = validated.subscription!;
    const generates = !request.secret && webhookOf(preview)?.signature === Signature.HMAC;
    // The earlier attempt may still arrive, so every attempt has the same secret.
    const newSecret = generates ? unanswered.current?.newSecret || randomSecret(32) : "";
    const attempt = { request, preview, newSecret };
    try {
      await api.subscriptions.createSubscription({ ...request, secret: request.secret || newSecret });
      return { name: preview.name, newSecret };
    } catch (error) {
      if (!isOutcomeUnknown(error)) throw error;
      unanswered.current = attempt;
      const created = await findCreated(attempt).catch(() => undefined);
      if (created === undefined) throw error;
      return created;
    }
  };
}

async function findCreated({ preview, newSecret }: Attempt): Promise<Saved | undefined> {
  const { name } = preview;
  const found = (await unlessNotFound(api.subscriptions.getSubscription({ name })))?.subscription;
  // Someone else may have taken the id.
  const marksOf = (each: Subscription) => [each.description, each.filter, destinationOf(each).address];
  return found && isSame(marksOf(found), marksOf(preview)) ? { name, newSecret } : undefined;
}
