import { useQuery } from "@connectrpc/connect-query";

import { ConsumerAdminService, type ListConsumersResponse } from "#gen/weir/admin/v1/consumer_pb.ts";
import {
  DeadLetterAdminService,
  type GetDeadLetterDepthResponse,
} from "#gen/weir/admin/v1/dead_letter_pb.ts";
import { type ListOutboxesResponse, OutboxAdminService } from "#gen/weir/admin/v1/outbox_pb.ts";
import { StatusService } from "#gen/weir/admin/v1/status_pb.ts";
import {
  type ListSubscriptionsResponse,
  type Subscription,
  SubscriptionService,
  SubscriptionState,
} from "#gen/weir/v1/subscription_pb.ts";
import { idOf } from "../admin/values.tsx";
import { messageOf } from "../api/errors.ts";
import { useMissingScope } from "../auth/session.ts";
import { formatOldestAge, isBehind, statusOf as consumerStatus } from "../consumers/status.tsx";
import { formatCount, plural } from "../lib/format.ts";
import { href } from "../lib/url-state.ts";
import { countsOf, relayProblemOf } from "../outboxes/status.tsx";
import { formatBacklog, formatFailed, statusOf as subscriptionStatus } from "../subscriptions/status.tsx";
import { type Tone } from "../ui/feedback.tsx";

/** Something that an operator should look at. */
export interface Problem {
  readonly tone: Tone;
  readonly title: string;
  readonly detail: string;
  readonly href: string;
}

/** One number about the health of the platform, and the problems behind it. */
export interface Figure {
  readonly label: string;
  readonly href: string;
  readonly value: string;
  readonly note: string;
  readonly problems: readonly Problem[];
}

type Reading = Pick<Figure, "value" | "note" | "problems">;

/** The health figures. Each loads and fails alone, and a failure is itself a problem. */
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
    { failing: true, pageSize: 50 },
    options(noSubscriptions),
  );
  const paused = useQuery(
    SubscriptionService.method.listSubscriptions,
    { state: SubscriptionState.PAUSED, pageSize: 200 },
    options(noSubscriptions),
  );
  const outboxes = useQuery(OutboxAdminService.method.listOutboxes, {}, options(noAdmin));
  return [
    figureOf("Consumer lag", "/consumers", noAdmin, consumers, readConsumers),
    figureOf("Dead letters", "/dead-letters", noAdmin, depth, readDepth),
    figureOf(
      "Failing subscriptions",
      "/subscriptions?show=failing",
      noSubscriptions,
      subscriptions,
      (failing) => readSubscriptions(failing, paused.data?.subscriptions ?? []),
    ),
    figureOf("Outbox backlog", "/outboxes", noAdmin, outboxes, readOutboxes),
  ];
}

/** The work that has stopped, as the server judges it. Undefined while that is loading, or if the token may not read it. */
export function useStoppedWork(): readonly Pick<Problem, "title" | "detail">[] | undefined {
  const enabled = useMissingScope("admin.read") === undefined;
  const { data, error } = useQuery(
    StatusService.method.listProblems,
    {},
    { enabled, refetchInterval: 10_000 },
  );
  if (error) return [{ title: "Progress could not be checked", detail: messageOf(error) }];
  return data?.problems;
}

function figureOf<T>(
  label: string,
  path: string,
  missingScope: string | undefined,
  { data, error }: { readonly data: T | undefined; readonly error: unknown },
  read: (data: T) => Reading,
): Figure {
  const figure = { label, href: path, value: "—", problems: [] };
  if (missingScope !== undefined) return { ...figure, note: missingScope };
  if (error) {
    const problem = {
      tone: "danger",
      title: `${label} could not be checked`,
      detail: messageOf(error),
      href: path,
    } as const;
    return { ...figure, value: "Unknown", note: "Could not be checked", problems: [problem] };
  }
  return data === undefined ? { ...figure, note: "Loading…" } : { ...figure, ...read(data) };
}

function readConsumers({ consumers }: ListConsumersResponse): Reading {
  const isKnown = consumers.every(({ lag }) => lag !== undefined);
  const problems = consumers.flatMap((consumer): Problem[] => {
    const { name, lag, unknown } = consumer;
    const { label, tone } = consumerStatus(consumer);
    const detail = lag === undefined ? unknown : `${plural(lag, "record")} waiting.`;
    const problem = { tone: "warning", detail, href: href("/consumers", { name }) } as const;
    const group = `Consumer ${idOf(name)}`;
    if (tone !== "success")
      return [
        { ...problem, tone: tone === "danger" ? tone : "warning", title: `${group}: ${label.toLowerCase()}` },
      ];
    return lag === undefined ? [{ ...problem, title: `${group}: lag unknown` }] : [];
  });
  const total = consumers.reduce((sum, { lag = 0n }) => sum + lag, 0n);
  const halted = consumers.map(consumerStatus).find(({ tone }) => tone !== "success");
  const behind = consumers.find(isBehind);
  return {
    value: isKnown ? formatCount(total) : "Unknown",
    note: halted?.label ?? (behind ? `${formatOldestAge(behind)} behind` : "Records not yet stored"),
    problems,
  };
}

function readDepth({ unresolved = 0n }: GetDeadLetterDepthResponse): Reading {
  const problem = {
    tone: "warning",
    title: plural(unresolved, "unresolved dead letter"),
    detail: "These records could not be stored.",
    href: "/dead-letters",
  } as const;
  return { value: formatCount(unresolved), note: "Unresolved", problems: unresolved > 0n ? [problem] : [] };
}

function readSubscriptions(
  { subscriptions, totalSize }: ListSubscriptionsResponse,
  paused: readonly Subscription[],
): Reading {
  // A paused subscription is not failing, but its deliveries can expire.
  const listed = [
    ...subscriptions,
    ...paused.filter(({ condition }) => condition?.code === "PAUSED_WITH_FAILURES"),
  ];
  const problems = listed.map((subscription): Problem => {
    const { name, disabledReason, health } = subscription;
    const { label, tone } = subscriptionStatus(subscription);
    const counts = `Backlog of ${formatBacklog(subscription)}${health?.failed ? `, ${formatFailed(subscription)} failed` : ""}.`;
    return {
      tone: tone === "danger" ? tone : "warning",
      title: `Subscription ${idOf(name)}: ${label.toLowerCase()}`,
      detail: disabledReason || `${counts} ${health?.lastError ?? ""}`.trim(),
      href: href("/subscriptions", { name }),
    };
  });
  return {
    value: formatCount(totalSize),
    note: "Retrying, failing or disabled",
    problems,
  };
}

function readOutboxes({ outboxes }: ListOutboxesResponse): Reading {
  const problems = outboxes.flatMap((outbox): Problem[] => {
    const { name, poisoned } = outbox;
    const [link, detail] = [href("/outboxes", { name }), relayProblemOf(outbox)];
    if (detail !== undefined)
      return [{ tone: "danger", title: `Outbox ${idOf(name)} is not being relayed`, detail, href: link }];
    const title = `Outbox ${idOf(name)}: ${plural(poisoned, "poisoned entry", "poisoned entries")}`;
    return poisoned > 0n
      ? [{ tone: "warning", title, detail: "These events were not published.", href: link }]
      : [];
  });
  const pending = outboxes.reduce((sum, outbox) => sum + outbox.pending, 0n);
  const poisoned = outboxes.reduce((sum, outbox) => sum + outbox.poisoned, 0n);
  const isKnown = outboxes.every((outbox) => countsOf(outbox).pending !== undefined);
  if (outboxes.length === 0) return { value: "0", note: "No outboxes", problems };
  if (!isKnown) return { value: "Unknown", note: "An outbox cannot be read", problems };
  if (outboxes.some((outbox) => relayProblemOf(outbox) !== undefined))
    return { value: formatCount(pending + poisoned), note: "Not being relayed", problems };
  return {
    value: formatCount(pending + poisoned),
    note: `${formatCount(pending)} pending, ${formatCount(poisoned)} poisoned`,
    problems,
  };
}
