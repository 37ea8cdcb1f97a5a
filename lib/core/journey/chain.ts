import { type EventSummary } from "../event.ts";
import { keyOf, type Links, nameOf } from "./links.ts";

/** What led to an event, and what followed from it. */
export interface Chain {
  /** Depth first: the tree that has the event, and then the unattached ones. */
  readonly events: readonly ChainEvent[];
  /** Whether a limit was reached. */
  readonly truncated: boolean;
  /** Sentences that say what was left out or is uncertain. */
  readonly notes: readonly string[];
}

/** An event and its place in a chain. */
export interface ChainEvent {
  readonly event: EventSummary;
  /** Undefined at the top of a tree. */
  readonly cause: EventSummary | undefined;
  readonly depth: number;
  /** Its tree shares a correlation id with the first tree, but a link between them is missing. */
  readonly unattached: boolean;
}

// Each step has its own limit on the events that it examines, so that a long history cannot hide what followed.
const MAX_CAUSES = 50;
const MAX_EFFECTS = 100;
const MAX_CORRELATED = 150;

interface Node {
  readonly event: EventSummary;
  readonly effects: Node[];
}

/** The state of one search. */
interface Walk {
  readonly links: Links;
  readonly hasTime: () => boolean;
  /** The events that are in a tree, by {@link keyOf}. None is added twice, which ends a loop. */
  readonly nodes: Map<string, Node>;
  readonly notes: Set<string>;
  truncated: boolean;
}

/** The top of a tree. */
interface Root {
  readonly node: Node;
  /** Why its cause is missing, if it may have one. */
  readonly doubt?: string | undefined;
}

/** Finds the chain of a stored event, with a bounded number of queries. Once `hasTime` returns false, it returns what it has. */
export async function findChain(
  links: Links,
  event: EventSummary,
  hasTime: () => boolean = () => true,
): Promise<Chain> {
  const walk: Walk = { links, hasTime, nodes: new Map(), notes: new Set(), truncated: false };
  const start = add(walk, event);
  const root = await addCauses(walk, start);
  await addEffects(walk, start);
  // After a limit, an event that was merely not reached would look unattached.
  const others = walk.truncated ? [] : await findUnattached(walk, root);
  for (const { doubt } of others) if (doubt !== undefined) walk.notes.add(doubt);
  const events = [root, ...others].flatMap(({ node }) => flatten(node, node !== root.node));
  // An erased event that nothing refers to was probably never in a chain.
  const isAlone = events.length === 1 && event.eraseTime !== undefined && !walk.truncated;
  return { events, truncated: walk.truncated, notes: isAlone ? [] : [...walk.notes] };
}

async function addCauses(walk: Walk, start: Node): Promise<Root> {
  for (let node = start, count = 0; ; count += 1) {
    const { event, doubt } = await walk.links.causeOf(node.event);
    if (doubt !== undefined) walk.notes.add(doubt);
    if (event === undefined) return { node, doubt };
    if (walk.nodes.has(keyOf(event))) {
      walk.notes.add(`The causes form a loop through ${nameOf(event)}. Each event is listed once.`);
      return { node };
    }
    if (count === MAX_CAUSES) {
      truncate(
        walk,
        `Only the nearest ${MAX_CAUSES} causes are listed. The chain of the first has earlier ones.`,
      );
      return { node };
    }
    node = add(walk, event, [node]);
    if (isOutOfTime(walk)) return { node };
  }
}

async function addEffects(walk: Walk, start: Node): Promise<void> {
  let room = MAX_EFFECTS;
  for (let level = [start]; level.length > 0;) {
    if (isOutOfTime(walk)) return;
    const causes = new Map(level.map((node) => [nameOf(node.event), node]));
    const { events, next } = await walk.links.possibleEffectsOf(
      level.map(({ event }) => event),
      room + 1,
    );
    level = [];
    for (const effect of events.slice(0, room)) {
      if (walk.nodes.has(keyOf(effect))) continue;
      if (isOutOfTime(walk)) return;
      const { event, doubt } = await walk.links.causeOf(effect);
      if (doubt !== undefined) walk.notes.add(doubt);
      const cause = event && causes.get(nameOf(event));
      if (cause === undefined) continue;
      const node = add(walk, effect);
      cause.effects.push(node);
      level.push(node);
    }
    room -= events.length;
    if (room < 0 || next !== undefined)
      return truncate(
        walk,
        `Only the nearest ${MAX_EFFECTS} effects were examined. Search by ext.correlationid for all.`,
      );
  }
}

/** Builds trees of the other events with the chain's correlation ids, and returns those that a missing link may have cut off. */
async function findUnattached(walk: Walk, main: Root): Promise<readonly Root[]> {
  const listed = Array.from(walk.nodes.values(), ({ event }) => event);
  const listedNames = new Set(listed.map(nameOf));
  const { events, next } = await walk.links.correlatedWith(listed, MAX_CORRELATED);
  if (next !== undefined)
    truncate(
      walk,
      `Only the oldest ${MAX_CORRELATED} events with this correlationid were examined for missing links.`,
    );
  const roots: Root[] = [];
  for (const node of events.filter((each) => !walk.nodes.has(keyOf(each))).map((each) => add(walk, each))) {
    if (isOutOfTime(walk)) return [];
    const { event, doubt } = await walk.links.causeOf(node.event);
    const cause = event && walk.nodes.get(keyOf(event));
    if (event === undefined) roots.push({ node, doubt });
    else if (listedNames.has(nameOf(event)))
      walk.notes.add(`${nameOf(event)} has other effects too, which its own chain lists.`);
    // The search finds neither the first event of a chain nor an erased one.
    else if (cause === undefined)
      roots.push({ node: add(walk, event, [node]), doubt: (await walk.links.causeOf(event)).doubt });
    // The events of a loop get no root, so they are never visited.
    else cause.effects.push(node);
  }
  // Two whole trees can share a correlation id, such as that of a user's session.
  return roots.filter(({ doubt }) => (doubt ?? main.doubt) !== undefined);
}

function add({ nodes }: Walk, event: EventSummary, effects: Node[] = []): Node {
  const node = { event, effects };
  nodes.set(keyOf(event), node);
  return node;
}

function isOutOfTime(walk: Walk): boolean {
  if (walk.hasTime()) return false;
  truncate(walk, "Time ran out, so this is only a part of the chain. Search by ext.correlationid for all.");
  return true;
}

function truncate(walk: Walk, note: string): void {
  walk.truncated = true;
  walk.notes.add(note);
}

function flatten(
  { event, effects }: Node,
  unattached: boolean,
  cause?: EventSummary,
  depth = 0,
): ChainEvent[] {
  const below = effects.flatMap((effect) => flatten(effect, unattached, event, depth + 1));
  return [{ event, cause, depth, unattached }, ...below];
}
