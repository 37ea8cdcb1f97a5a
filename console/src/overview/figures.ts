import { timestampFromMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";

import { HOUR_MS } from "#core/time-units.ts";
import { ConsumerAdminService, type ListConsumersResponse } from "#gen/weir/admin/v1/consumer_pb.ts";
import { DeadLetterAdminService } from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type ListOutboxesResponse, OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { api } from "../admin/clients.ts";
import { usePacedQuery } from "../api/paced-query.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatOldestAge, isBehind, statusOf as consumerStatus } from "../consumers/status.tsx";
import { formatCount, plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { countsOf, relayProblemOf } from "../outboxes/status.tsx";
import { type Loadable } from "../ui/panel.tsx";
import { formatTotalBacklog, type OwnSubscriptions } from "./subscriptions.ts";
import { ERRORS, type Traffic } from "./traffic.ts";

/** One number on the overview. */
export interface Figure {
  readonly label: string;
  readonly href: string;
  readonly value: string;
  readonly note: string;
}

type Reading = Pick<Figure, "value" | "note">;

const percent = new Intl.NumberFormat("en", { style: "percent", maximumSignificantDigits: 2 });

/**
 * The figures that the token may read, without those about errors or outboxes if there are none. Each loads and fails
 * alone. `isComplete` means that none is hidden from the token, loading or unknown.
 */
export function useFigures(
  hours: number,
  period: string,
  traffic: Loadable<Traffic>,
  own: Loadable<OwnSubscriptions>,
): { readonly figures: readonly Figure[]; readonly isComplete: boolean } {
  const readsAdmin = useMissingScope("admin.read") === undefined;
  const readsSubscriptions = useMissingScope("subscriptions.read") === undefined;
  const options = { enabled: readsAdmin, refetchInterval: 10_000 };
  const consumers = useQuery(ConsumerAdminService.method.listConsumers, {}, options);
  const depth = useQuery(DeadLetterAdminService.method.getDeadLetterDepth, {}, options);
  const outboxes = useQuery(OutboxAdminService.method.listOutboxes, {}, options);
  const delivered = usePacedQuery((signal) => readDelivered(hours, signal), {
    queryKey: ["delivered", hours],
    enabled: readsSubscriptions,
    intervalMs: 15_000,
  });
  const range = traffic.data?.range;
  const figures = [
    figureOf("Events", href("/events", range), traffic, ({ count }) => ({
      value: formatCount(count),
      note: `Last ${period}`,
    })),
    Boolean(traffic.data?.errorCount) &&
      figureOf(
        "Error events",
        href("/events", { filter: ERRORS, ...range }),
        traffic,
        ({ count, errorCount }) => ({
          value: formatCount(errorCount),
          note: `${percent.format(errorCount / count)} of all events`,
        }),
      ),
    readsSubscriptions && figureOf("Delivered", "/subscriptions", delivered, (reading) => reading),
    readsSubscriptions &&
      figureOf("Delivery backlog", "/subscriptions", own, (data) => ({
        value: formatTotalBacklog(data),
        note: "In your subscriptions",
      })),
    (outboxes.isError || Boolean(outboxes.data?.outboxes.length)) &&
      figureOf("Outbox backlog", "/outboxes", outboxes, readOutboxes),
    readsAdmin && figureOf("Not stored yet", "/consumers", consumers, readConsumers),
    readsAdmin &&
      figureOf("Dead letters", "/dead-letters", depth, ({ unresolved = 0n }) => ({
        value: formatCount(unresolved),
        note: "Could not be stored",
      })),
  ].filter((figure) => figure !== false);
  const areKnown = figures.every(({ value }) => value !== "—" && value !== "Unknown");
  return { figures, isComplete: readsAdmin && readsSubscriptions && areKnown };
}

function figureOf<T>(
  label: string,
  path: string,
  { data, error }: Loadable<T>,
  read: (data: T) => Reading,
): Figure {
  const figure = { label, href: path, value: "—" };
  if (error) return { ...figure, value: "Unknown", note: "Could not be checked" };
  return data === undefined ? { ...figure, note: "Loading…" } : { ...figure, ...read(data) };
}

async function readDelivered(hours: number, signal: AbortSignal): Promise<Reading> {
  const { buckets } = await api.subscriptions.getSubscriptionStats(
    { name: "tenants/-/subscriptions/-", since: timestampFromMs(Date.now() - hours * HOUR_MS) },
    { signal },
  );
  const sum = (field: "succeeded" | "failed"): bigint =>
    buckets.reduce((total, bucket) => total + bucket[field], 0n);
  return { value: formatCount(sum("succeeded")), note: plural(sum("failed"), "failed attempt") };
}

function readConsumers({ consumers }: ListConsumersResponse): Reading {
  const isKnown = consumers.every(({ lag }) => lag !== undefined);
  const total = consumers.reduce((sum, { lag = 0n }) => sum + lag, 0n);
  const halted = consumers.map(consumerStatus).find(({ tone }) => tone !== "success");
  const behind = consumers.find(isBehind);
  return {
    value: isKnown ? formatCount(total) : "Unknown",
    note: halted?.label ?? (behind ? `${formatOldestAge(behind)} behind` : "Accepted events"),
  };
}

function readOutboxes({ outboxes }: ListOutboxesResponse): Reading {
  const pending = outboxes.reduce((sum, outbox) => sum + outbox.pending, 0n);
  const poisoned = outboxes.reduce((sum, outbox) => sum + outbox.poisoned, 0n);
  const isKnown = outboxes.every((outbox) => countsOf(outbox).pending !== undefined);
  if (!isKnown) return { value: "Unknown", note: "An outbox cannot be read" };
  if (outboxes.some((outbox) => relayProblemOf(outbox) !== undefined))
    return { value: formatCount(pending + poisoned), note: "Not being relayed" };
  return {
    value: formatCount(pending + poisoned),
    note: `${formatCount(poisoned)} poisoned`,
  };
}
