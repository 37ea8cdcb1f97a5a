/**
 * The requests that are under way, or other items that come and go many times a second.
 *
 * A Set or Map is costly for these. V8 links each of its hash tables to the next, with the members that it had. Once one
 * table is in the old generation, that chain keeps every later member, and all that it refers to, until a full
 * garbage collection.
 */
export interface InFlight<T> {
  readonly size: number;
  /** Returns a function that removes the item, and tells whether it was still there. */
  add(item: T): () => boolean;
  /** A copy of the items, oldest first. */
  list(): T[];
  clear(): void;
}

interface Link<T> {
  readonly item: T;
  previous: Link<T> | undefined;
  next: Link<T> | undefined;
}

/** Creates a doubly linked list. */
export function createInFlight<T>(): InFlight<T> {
  let first: Link<T> | undefined;
  let last: Link<T> | undefined;
  let size = 0;

  function remove(link: Link<T>): boolean {
    const { previous, next } = link;
    if (previous === undefined && link !== first) return false;
    if (previous === undefined) first = next;
    else previous.next = next;
    if (next === undefined) last = previous;
    else next.previous = previous;
    // Otherwise the removed links would form such a chain too.
    link.previous = link.next = undefined;
    size -= 1;
    return true;
  }

  return {
    get size() {
      return size;
    },
    add(item) {
      const link: Link<T> = { item, previous: last, next: undefined };
      if (last === undefined) first = link;
      else last.next = link;
      last = link;
      size += 1;
      return () => remove(link);
    },
    list() {
      const items: T[] = [];
      for (let link = first; link !== undefined; link = link.next) items.push(link.item);
      return items;
    },
    clear() {
      while (first !== undefined) remove(first);
    },
  };
}
