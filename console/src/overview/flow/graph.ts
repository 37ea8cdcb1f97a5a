import { Graph, layout } from "@dagrejs/dagre";

import { type Subscription } from "#gen/weir/v1/subscription_pb.ts";
import { mayMatchType, type PossibleSource } from "#frontend/event-types/may-match.ts";
import { sourceRequiredBy } from "#frontend/sources/forwarding.ts";

/** How many nodes a column shows by name. One more node stands for the rest. */
export const MAX_SHOWN = { sources: 9, types: 10, subscriptions: 6 } as const;
/** The name of the node for the rest. No source, type or subscription has an empty name. */
export const OTHERS = "";
/** The name of the node for all tenants' subscriptions. */
export const TENANTS = "tenants/-";
/** The server lists at most this many types, so a list of this length may be incomplete. */
export const MAX_LISTED = 20;

/** Numbers of events by source or by type, the largest first. */
export type Counts = ReadonlyMap<string, number>;

/** What was published in a time range. */
export interface Published {
  readonly count: number;
  readonly sources: Counts;
  readonly types: Counts;
  /** The types of each source node. They may be counted in a sample. */
  readonly typesBySource: ReadonlyMap<string, Counts>;
}

/** A line between the nodes with these names, in neighbouring columns. */
export interface Edge {
  readonly from: string;
  readonly to: string;
  /** The estimated number of events that take this line. Only lines from sources have it. */
  readonly count?: number;
}

/** Three columns of nodes, each from top to bottom, and the lines between them. */
export interface Flow {
  readonly sources: Counts;
  readonly types: Counts;
  readonly subscriptions: ReadonlyMap<string, readonly Subscription[]>;
  readonly published: readonly Edge[];
  readonly matched: readonly Edge[];
  /** The subscriptions that can match all of many types. Their lines would hide those of the others. */
  readonly matchingAll: readonly string[];
}

/** Keeps the largest counts, and gives what remains of the total to {@link OTHERS}. */
export function fold(counts: Counts, total: number, max: number): Counts {
  // Folding a single node would save no room.
  if (counts.size <= max + 1) return counts;
  const shown = new Map([...counts].slice(0, max));
  return shown.set(OTHERS, Math.max(0, total - sum(shown.values())));
}

/** @param publicTypes the types that tenants can get, or undefined if no tenant has a subscription. */
export function buildFlow(
  events: Published,
  own: readonly Subscription[],
  publicTypes?: readonly string[],
): Flow {
  const sources = fold(events.sources, events.count, MAX_SHOWN.sources);
  const types = fold(events.types, events.count, MAX_SHOWN.types);
  const nodeOf = (type: string): string => (types.has(type) ? type : OTHERS);
  const published = [...events.typesBySource].flatMap(([from, counts]) => {
    const scale = (sources.get(from) ?? 0) / sum(counts.values());
    return [...Map.groupBy(counts, ([type]) => nodeOf(type))]
      .filter(([to]) => types.has(to))
      .map(([to, group]) => ({ from, to, count: scale * sum(group.map(([, count]) => count)) }));
  });

  const subscriptions = foldSubscriptions(own);
  if (publicTypes !== undefined) subscriptions.set(TENANTS, []);
  const origins = [...sourcesByType(events, [...sources.keys()])];
  const incomplete = [...events.typesBySource].flatMap(([source, { size }]) =>
    size >= MAX_LISTED && source !== OTHERS ? source : [],
  );
  const matched = [...subscriptions].flatMap(([to, group]) => {
    const filters = group.map(withInboundSource);
    const mayGet = (type: string, from: readonly PossibleSource[]): boolean | undefined =>
      to === TENANTS ? publicTypes?.includes(type) : filters.some((each) => mayMatchType(each, type, from));
    const seen = origins.filter(([type, from]) => mayGet(type, from));
    // A source whose list of types is incomplete may have published any of the other types too.
    const found = seen.length > 0 ? seen : origins.filter(([type]) => mayGet(type, incomplete));
    const nodes = new Set(found.map(([type]) => nodeOf(type)));
    // It may get a type that is too rare to be listed.
    if (nodes.size === 0 && events.types.size >= MAX_LISTED) nodes.add(OTHERS);
    return [...nodes].filter((from) => types.has(from)).map((from) => ({ from, to }));
  });
  const matchingAll = [...subscriptions.keys()].filter(
    (name) => types.size > 3 && matched.filter(({ to }) => to === name).length === types.size,
  );
  return arrange({ sources, types, subscriptions, published, matched, matchingAll });
}

/** Shows the worst conditions, and then the largest backlogs. */
function foldSubscriptions(all: readonly Subscription[]): Map<string, Subscription[]> {
  const severity = ({ condition }: Subscription): number => condition?.severity ?? 0;
  // Backlogs count in hundreds, or busy subscriptions would take turns at every refresh.
  const backlog = ({ health }: Subscription): number => Number((health?.backlog ?? 0n) / 100n);
  const max = MAX_SHOWN.subscriptions;
  return Map.groupBy(
    all.toSorted((a, b) => severity(b) - severity(a) || backlog(b) - backlog(a)),
    ({ name }, index) => (index < max || all.length === max + 1 ? name : OTHERS),
  );
}

/** A forwarding subscription selects an inbound webhook by its principal, which implies the source. */
function withInboundSource({ filter }: Subscription): string {
  const name = sourceRequiredBy(filter);
  return name === undefined ? filter : `source = "/${name}" AND ${filter}`;
}

function sourcesByType(
  { types, typesBySource }: Published,
  shown: readonly string[],
): Map<string, PossibleSource[]> {
  const result = new Map<string, PossibleSource[]>();
  for (const [source, counts] of typesBySource)
    for (const type of counts.keys())
      result.set(type, [...(result.get(type) ?? []), source === OTHERS ? { except: shown } : source]);
  // A type that is in no sample can come from any source.
  for (const type of types.keys()) if (!result.has(type)) result.set(type, [{ except: [] }]);
  return result;
}

/** Orders each column so that few lines cross. Counts have no say, so that nodes keep their places as traffic varies. */
function arrange(flow: Flow): Flow {
  const graph = new Graph().setGraph({ rankdir: "LR" }).setNode("root", { width: 1, height: 1 });
  const incoming = [[], flow.published, flow.matched.filter(({ to }) => !flow.matchingAll.includes(to))];
  for (const [column, nodes] of [flow.sources, flow.types, flow.subscriptions].entries()) {
    for (const name of [...nodes.keys()].filter((each) => each !== OTHERS).toSorted()) {
      const id = `${column} ${name}`;
      graph.setNode(id, { width: 1, height: 1 });
      const before = incoming[column]!.flatMap(({ from, to }) =>
        to === name && from !== OTHERS ? from : [],
      );
      for (const from of before.toSorted()) graph.setEdge(`${column - 1} ${from}`, id, {});
      // Dagre derives a node's column from its edges.
      if (column > 0 && before.length === 0) graph.setEdge("root", id, { minlen: column });
    }
  }
  layout(graph);
  function sorted<T>(column: number, nodes: ReadonlyMap<string, T>): Map<string, T> {
    const yOf = (name: string): number =>
      name === OTHERS ? -Infinity : (graph.node(`${column} ${name}`) as { y: number }).y;
    // Dagre puts the first of equally good nodes at the bottom.
    return new Map([...nodes].toSorted(([a], [b]) => yOf(b) - yOf(a)));
  }
  return {
    ...flow,
    sources: sorted(0, flow.sources),
    types: sorted(1, flow.types),
    subscriptions: sorted(2, flow.subscriptions),
  };
}

function sum(values: Iterable<number>): number {
  return [...values].reduce((total, value) => total + value, 0);
}
