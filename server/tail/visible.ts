import { type CloudEvent } from "#core/event.ts";
import { conjunctsOf } from "#core/filter/conjuncts.ts";
import { createEvaluator, type Evaluator } from "#core/filter/evaluate.ts";
import { type ExaminedEvent } from "#core/filter/examine.ts";
import { filterOfVisible } from "#core/filter/restrict.ts";
import { type Filter } from "#core/filter/tree.ts";
import { TENANT_EXTENSION } from "#core/tenants/tenant.ts";
import { type Visibility } from "#core/tenants/visibility.ts";

/** Yields the indices of the visible events from `first` on, in order. */
export type FindVisible = (visibility: Visibility, first: number) => Iterable<number>;

/** A value that every visible event has. */
interface Key {
  /** Undefined for the subject. */
  readonly extension: string | undefined;
  readonly value: string;
}

interface Prepared {
  readonly isVisible: Evaluator;
  readonly key: Key | undefined;
}

/** Limits the memory of one chunk. Readers with further attributes check every event. */
const MAX_GROUPINGS = 4;

const prepared = new WeakMap<Visibility, Prepared>();

/**
 * Finds each reader's events in a chunk. They are grouped once by the attribute that tells readers apart, such as
 * `ext.user`, so that a thousand readers do not each check all of them.
 */
export function createFindVisible(events: readonly ExaminedEvent[]): FindVisible {
  const groupings = new Map<Key["extension"], ReadonlyMap<string | undefined, readonly number[]>>();

  function candidatesOf({ extension, value }: Key): Iterable<number> {
    let groups = groupings.get(extension);
    if (groups === undefined) {
      if (groupings.size === MAX_GROUPINGS) return events.keys();
      groups = Map.groupBy(events.keys(), (index) => valueOf(events[index]!.stored.event, extension));
      groupings.set(extension, groups);
    }
    return groups.get(value) ?? [];
  }

  return function* (visibility, first) {
    const { isVisible, key } = prepared.get(visibility) ?? prepare(visibility);
    for (const index of key === undefined ? events.keys() : candidatesOf(key))
      if (index >= first && isVisible(events[index]!, 0)) yield index;
  };
}

function valueOf(event: CloudEvent, extension: Key["extension"]): string | undefined {
  return extension === undefined ? event.subject : event.extensions.get(extension);
}

function prepare(visibility: Visibility): Prepared {
  const filter = filterOfVisible(visibility);
  // A viewer's conditions follow its tenant's, and select fewer events.
  const key =
    filter &&
    conjunctsOf(filter)
      .map(keyOf)
      .findLast((each) => each !== undefined);
  const result = { isVisible: createEvaluator(filter), key };
  prepared.set(visibility, result);
  return result;
}

function keyOf(condition: Filter): Key | undefined {
  if (condition.kind === "visible") return { extension: TENANT_EXTENSION, value: condition.to.tenant };
  if (condition.kind !== "compare" || condition.op !== "=" || condition.value.kind !== "string")
    return undefined;
  const [field, value] = [condition.field, condition.value.text];
  if (field.kind === "extension") return { extension: field.name, value };
  return field.kind === "string" && field.name === "subject" ? { extension: undefined, value } : undefined;
}
