import { AlarmClock, Building2, Ellipsis, type LucideIcon, Server, Webhook } from "lucide-react";
import { type ReactNode } from "react";

import { ConditionSeverity, type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { isExpectation } from "#frontend/deliveries/expectations.ts";
import { describeConsumers } from "../../consumers/live.tsx";
import { typeHref } from "../../event-types/labels.tsx";
import { formatCompact, formatCount, plural } from "../../lib/format.ts";
import { href } from "../../lib/url-state.ts";
import { pushAddressOf } from "../../subscriptions/destinations/address.ts";
import { formatExact } from "../../subscriptions/destinations/values.ts";
import { subscriptionLabel } from "../../subscriptions/names.ts";
import {
  formatBacklog,
  formatFailed,
  formatLate,
  formatOverdue,
  formatScheduled,
  statusOf,
} from "../../subscriptions/status.tsx";
import { Badge, type Tone } from "../../ui/feedback.tsx";
import { Swatch } from "../../ui/swatch.tsx";
import { type Breakdown, filterOf } from "../breakdown.ts";
import { formatTotalBacklog, type OwnSubscriptions, type TenantSubscriptions } from "../subscriptions.ts";
import { type Counts, OTHERS, TENANTS } from "./graph.ts";

/** One box of the flow. */
export interface FlowNode {
  readonly name: string;
  readonly href: string;
  readonly content: ReactNode;
  /** Set if it needs a person. */
  readonly alarm?: Tone | undefined;
}

/** The nodes of the sources or of the types. */
export function countNodes(
  field: "source" | "type",
  counts: Counts,
  { range, colors }: Breakdown,
): FlowNode[] {
  return [...counts].map(([name, count]) => ({
    name,
    href:
      field === "type" && name !== OTHERS
        ? typeHref(name)
        : href("/events", { filter: filterOf(field, name, counts), ...range }),
    content: (
      <span className="row">
        {field === "type" && <Swatch color={colors.get(name) ?? "--chart-type-other"} />}
        <strong className="name grow" title={name}>
          <bdi>{name === OTHERS ? `Other ${field}s` : name}</bdi>
        </strong>
        <small className="muted" title={plural(count, "event")}>
          {formatCompact(count)}
        </small>
      </span>
    ),
  }));
}

/** The node of one subscription, with its condition, and where its deliveries go or what it expects. */
export function subscriptionNode(subscription: Subscription): FlowNode {
  const { name } = subscription;
  const { label, tone } = statusOf(subscription);
  const summary = isExpectation(subscription)
    ? summarizeExpectation(subscription)
    : summarizeDeliveries(subscription);
  return {
    name,
    href: href("/subscriptions", { name }),
    alarm: needsAttention(subscription) ? tone : undefined,
    content: (
      <Card {...summary} title={subscriptionLabel(name)}>
        <Badge tone={tone}>{label}</Badge>
      </Card>
    ),
  };
}

type Summary = Required<Pick<CardProps, "icon" | "detail" | "counts">>;

function summarizeDeliveries(subscription: Subscription): Summary {
  const { health } = subscription;
  const address = pushAddressOf(subscription);
  const counts = [
    health?.failed ? `${formatFailed(subscription)} failed` : [],
    health?.scheduled ? `${formatScheduled(subscription)} scheduled` : [],
    health?.late ? `${formatLate(subscription)} late` : [],
    `Backlog ${formatBacklog(subscription)}`,
  ];
  return {
    icon: address === undefined ? Server : Webhook,
    detail: address?.replace(/^https?:\/\//, "") ?? describeConsumers(subscription),
    counts: counts.flat().join(" · "),
  };
}

function summarizeExpectation(subscription: Subscription): Summary {
  const { expect, expectEvery, health } = subscription;
  return {
    icon: AlarmClock,
    detail: expect
      ? `Expects a follow-up within ${formatExact(expect.within)}`
      : `Expects an event every ${formatExact(expectEvery)}`,
    counts: health?.overdue ? `${formatOverdue(subscription)} overdue` : "",
  };
}

/** The node of the subscriptions that have none of their own, which are listed with the worst first. */
export function othersNode(others: OwnSubscriptions): FlowNode {
  const { listed, unlisted } = others;
  const failing = listed.filter(needsAttention);
  const alarm = failing[0] && statusOf(failing[0]).tone;
  return {
    name: OTHERS,
    href: href("/subscriptions", { show: alarm && "failing" }),
    alarm,
    content: (
      <Card
        icon={Ellipsis}
        title={`${formatCount(listed.length + unlisted)} more`}
        detail={listed
          .slice(0, 10)
          .map(({ name }) => subscriptionLabel(name))
          .join(", ")}
        counts={`Backlog ${formatTotalBacklog(others)}`}
      >
        {alarm && <Badge tone={alarm}>{plural(failing.length, "needs", "need")} attention</Badge>}
      </Card>
    ),
  };
}

/** The node of all tenants' subscriptions. Their owners must fix them, so a failure is only a warning. */
export function tenantsNode({ count, failing }: TenantSubscriptions): FlowNode {
  const alarm = failing > 0 ? "warning" : undefined;
  return {
    name: TENANTS,
    href: href("/subscriptions", { tenant: "-", show: alarm && "failing" }),
    alarm,
    content: (
      <Card icon={Building2} title="Tenants" detail={`${plural(count, "subscription")} to public types`}>
        <Badge tone={alarm ?? "success"}>{alarm ? formatCount(failing) : "None"} failing</Badge>
      </Card>
    ),
  };
}

function needsAttention({ condition }: Subscription): boolean {
  return condition !== undefined && condition.severity >= ConditionSeverity.WARNING;
}

interface CardProps {
  readonly icon: LucideIcon;
  readonly title: string;
  readonly detail: string;
  readonly counts?: string;
  readonly children: ReactNode;
}

function Card({ icon: Icon, title, detail, counts, children }: CardProps) {
  return (
    <>
      <span className="row">
        <Icon className="muted" />
        <strong className="name grow" title={title}>
          <bdi>{title}</bdi>
        </strong>
        {children}
      </span>
      <small className="row muted">
        <span className="truncate grow" title={detail}>
          {detail}
        </span>
        <span className="truncate flow-counts">{counts}</span>
      </small>
    </>
  );
}
