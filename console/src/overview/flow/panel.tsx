import "./flow.css";

import { type ReactNode, useMemo, useState } from "react";
import { Link } from "wouter";

import { useMissingScope } from "../../auth/session.ts";
import { ErrorNotice, Skeleton } from "../../ui/feedback.tsx";
import { type Loadable, Panel } from "../../ui/panel.tsx";
import { type Breakdown } from "../breakdown.ts";
import { type OwnSubscriptions, useTenantSubscriptions } from "../subscriptions.ts";
import { buildFlow, type Edge, OTHERS, type Published, TENANTS } from "./graph.ts";
import { countNodes, type FlowNode, othersNode, subscriptionNode, tenantsNode } from "./nodes.tsx";

const NOTHING: Published = { count: 0, sources: new Map(), types: new Map(), typesBySource: new Map() };

interface FlowProps {
  readonly period: string;
  readonly events: Breakdown | undefined;
  /** The query from which `events` is derived. */
  readonly traffic: Loadable<unknown>;
  readonly own: Loadable<OwnSubscriptions>;
}

/** The node that the user points at. */
interface Focus {
  readonly column: "Sources" | "Event types" | "Subscriptions";
  readonly name: string;
}

/** A picture of the sources, the event types and the subscriptions. Each side is shown even if the other cannot be read. */
export function FlowPanel({ period, events, traffic, own }: FlowProps) {
  const tenants = useTenantSubscriptions();
  const missingScope = useMissingScope("subscriptions.read");
  const [focus, setFocus] = useState<Focus>();
  const publicTypes = tenants.data?.count ? tenants.data.publicTypes : undefined;
  const flow = useMemo(
    () => buildFlow(events ?? NOTHING, own.data?.listed ?? [], publicTypes),
    [events, own.data, publicTypes],
  );
  const sources = events ? countNodes("source", flow.sources, events) : [];
  const types = events ? countNodes("type", flow.types, events) : [];
  const subscriptions = [...flow.subscriptions].map(([name, listed]) => {
    if (name === TENANTS) return tenantsNode(tenants.data!);
    return name === OTHERS
      ? othersNode({ listed, unlisted: own.data!.unlisted })
      : subscriptionNode(listed[0]!);
  });
  const colorOf = (type: string): string => `var(${events?.colors.get(type) ?? "--chart-type-other"})`;
  const focusIn = (column: Focus["column"]): string | undefined =>
    focus?.column === column ? focus.name : undefined;
  const noEvents = events ? "No events in this range" : pending(traffic);
  const failed = [traffic, own, tenants].filter(({ error }) => error);
  return (
    <Panel flush title="Flow" description={`Events of the last ${period}`}>
      <ErrorNotice error={failed[0]?.error} onRetry={() => failed.map((each) => each.refetch())} />
      <div className="flow">
        <Column title="Sources" nodes={sources} onFocus={setFocus} empty={noEvents} />
        <Lines
          edges={flow.published}
          left={sources}
          right={types}
          colorOf={({ to }) => colorOf(to)}
          focus={[focusIn("Sources"), focusIn("Event types")]}
        />
        <Column title="Event types" nodes={types} onFocus={setFocus} empty={noEvents} />
        <Lines
          edges={flow.matched}
          matchingAll={flow.matchingAll}
          left={types}
          right={subscriptions}
          colorOf={({ from }) => colorOf(from)}
          focus={[focusIn("Event types"), focusIn("Subscriptions")]}
        />
        <Column
          title="Subscriptions"
          nodes={subscriptions}
          matchingAll={flow.matchingAll}
          onFocus={setFocus}
          empty={
            missingScope ??
            (own.data ? <Link href="/subscriptions?new=1">Create a subscription</Link> : pending(own))
          }
        />
      </div>
      {types.length > 0 && (
        <small className="panel-footer wrap flow-legend">
          <span className="row">The source published the type. A wider line means more events.</span>
          {(events?.isSampled || Boolean(own.data?.unlisted)) &&
            "Not everything was searched, so lines may be missing."}
          {flow.matched.length > 0 && <span className="row">The subscription can match the type.</span>}
        </small>
      )}
    </Panel>
  );
}

function pending({ error }: Loadable<unknown>): ReactNode {
  return error ? "Could not be checked" : <Skeleton />;
}

interface ColumnProps {
  readonly title: Focus["column"];
  readonly nodes: readonly FlowNode[];
  readonly matchingAll?: readonly string[];
  readonly empty: ReactNode;
  readonly onFocus: (focus: Focus | undefined) => void;
}

function Column({ title, nodes, matchingAll, empty, onFocus }: ColumnProps) {
  const leave = (): void => onFocus(undefined);
  return (
    <div className="flow-column">
      <h3>{title}</h3>
      <ul aria-label={title}>
        {nodes.length === 0 && <li className="flow-empty">{empty}</li>}
        {nodes.map(({ name, href, alarm, content }) => {
          const enter = (): void => onFocus({ column: title, name });
          return (
            <li key={name} data-alarm={alarm} data-others={name === OTHERS || undefined}>
              <Link
                href={href}
                className={`flow-node tone-${alarm ?? "neutral"}`}
                onPointerEnter={enter}
                onPointerLeave={leave}
                onFocus={enter}
                onBlur={leave}
              >
                {content}
              </Link>
              {matchingAll?.includes(name) && <span className="flow-any">All these types</span>}
            </li>
          );
        })}
      </ul>
    </div>
  );
}

interface LinesProps {
  readonly edges: readonly Edge[];
  readonly left: readonly FlowNode[];
  readonly right: readonly FlowNode[];
  readonly matchingAll?: readonly string[];
  readonly colorOf: (edge: Edge) => string;
  readonly focus: readonly [left: string | undefined, right: string | undefined];
}

function Lines({ edges, left, right, matchingAll, colorOf, focus }: LinesProps) {
  const largest = Math.max(1, ...edges.map(({ count = 0 }) => count));
  return (
    <svg className="flow-lines" viewBox="0 0 100 100" preserveAspectRatio="none" aria-hidden>
      {edges.map((edge) => {
        const { from, to, count } = edge;
        const [start, end] = [centerOf(from, left), centerOf(to, right)];
        return (
          <path
            key={JSON.stringify([from, to])}
            d={`M0 ${start} C50 ${start} 50 ${end} 100 ${end}`}
            stroke={colorOf(edge)}
            strokeWidth={count === undefined ? 1.5 : 2 + 16 * (count / largest)}
            data-others={from === OTHERS || to === OTHERS || undefined}
            data-hidden={matchingAll?.includes(to) || undefined}
            data-focus={from === focus[0] || to === focus[1] || undefined}
          />
        );
      })}
    </svg>
  );
}

/** In percent of the column's height. Its rows are equally high, so nothing has to be measured. */
function centerOf(name: string, nodes: readonly FlowNode[]): number {
  return ((nodes.findIndex((each) => each.name === name) + 0.5) / nodes.length) * 100;
}
