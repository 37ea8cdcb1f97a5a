import { useQuery } from "@connectrpc/connect-query";

import { ConsumerAdminService, type ListConsumersResponse } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type ListOutboxesResponse, OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { SubscriptionService } from "#gen/weir/v1/subscription_pb.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatOldestAge, isBehind, statusOf as consumerStatus } from "../consumers/status.tsx";
import { formatCount } from "../lib/format.ts";
import { countsOf, relayProblemOf } from "../outboxes/status.tsx";

/** One number about the health of the platform. */
export interface Figure {
  readonly label: string;
  readonly href: string;
  readonly value: string;
  readonly note: string;
}

type Reading = Pick<Figure, "value" | "note">;

/** The health figures. Each loads and fails alone. */
export function useHealth(): readonly Figure[] {
  const [noAdmin, noSubscriptions] = [useMissingScope("admin.read"), useMissingScope("subscriptions.read")];
  const options = (missing: string | undefined) => ({
    enabled: missing === undefined,
    refetchInterval: 10_000,
  });
  const consumers = useQuery(ConsumerAdminService.method.listConsumers, {}, options(noAdmin));
  const depth = useQuery(DeadLetterAdminService.method.getDeadLetterDepth, {}, options(noAdmin));
  const subscriptions = useQuery(
    SubscriptionService.method.listSubscriptions,
    { failing: true, pageSize: 1 },
    options(noSubscriptions),
  );
  const outboxes = useQuery(OutboxAdminService.method.listOutboxes, {}, options(noAdmin));
  return [
    figureOf("Consumer lag", "/consumers", noAdmin, consumers, readConsumers),
    figureOf("Dead letters", "/dead-letters", noAdmin, depth, ({ unresolved = 0n }) => ({
      value: formatCount(unresolved),
      note: "Unresolved",
    })),
    figureOf(
      "Failing subscriptions",
      "/subscriptions?show=failing",
      noSubscriptions,
      subscriptions,
      ({ totalSize }) => ({ value: formatCount(totalSize), note: "Retrying, failing or disabled" }),
    ),
    figureOf("Outbox backlog", "/outboxes", noAdmin, outboxes, readOutboxes),
  ];
}

function figureOf<T>(
  label: string,
  path: string,
  missingScope: string | undefined,
  { data, error }: { readonly data: T | undefined; readonly error: unknown },
  read: (data: T) => Reading,
): Figure {
  const figure = { label, href: path, value: "—" };
  if (missingScope !== undefined) return { ...figure, note: missingScope };
  if (error) return { ...figure, value: "Unknown", note: "Could not be checked" };
  return data === undefined ? { ...figure, note: "Loading…" } : { ...figure, ...read(data) };
}

function readConsumers({ consumers }: ListConsumersResponse): Reading {
  const isKnown = consumers.every(({ lag }) => lag !== undefined);
  const total = consumers.reduce((sum, { lag = 0n }) => sum + lag, 0n);
  const halted = consumers.map(consumerStatus).find(({ tone }) => tone !== "success");
  const behind = consumers.find(isBehind);
  return {
    value: isKnown ? formatCount(total) : "Unknown",
    note: halted?.label ?? (behind ? `${formatOldestAge(behind)} behind` : "Records not yet stored"),
  };
}

function readOutboxes({ outboxes }: ListOutboxesResponse): Reading {
  const pending = outboxes.reduce((sum, outbox) => sum + outbox.pending, 0n);
  const poisoned = outboxes.reduce((sum, outbox) => sum + outbox.poisoned, 0n);
  const isKnown = outboxes.every((outbox) => countsOf(outbox).pending !== undefined);
  if (outboxes.length === 0) return { value: "0", note: "No outboxes" };
  if (!isKnown) return { value: "Unknown", note: "An outbox cannot be read" };
  if (outboxes.some((outbox) => relayProblemOf(outbox) !== undefined))
    return { value: formatCount(pending + poisoned), note: "Not being relayed" };
  return {
    value: formatCount(pending + poisoned),
    note: `${formatCount(pending)} pending, ${formatCount(poisoned)} poisoned`,
  };
}
