/** Some events of a row group, by their places in it, rising: a selection vector. Never changed once it is made. */
export type Places = Uint16Array;

const EVERY: Places = Uint16Array.from({ length: 2 ** 16 }, (_, place) => place);
/** Where places are collected, so that only as much memory is taken as they need. */
const KEPT = new Uint16Array(EVERY.length);

/** All of so many events, 65,536 at most. */
export function allPlaces(events: number): Places {
  return EVERY.subarray(0, events);
}

/** Those of some places that are among others too. */
export function within(places: Places, others: Places): Places {
  return sift(places, others, true);
}

/** Those of some places that are not among others. */
export function without(places: Places, others: Places): Places {
  return sift(places, others, false);
}

function sift(places: Places, others: Places, areKept: boolean): Places {
  let count = 0;
  let other = 0;
  for (let at = 0; at < places.length; at += 1) {
    const place = places[at]!;
    while (other < others.length && others[other]! < place) other += 1;
    if ((other < others.length && others[other] === place) === areKept) KEPT[count++] = place;
  }
  return KEPT.slice(0, count);
}

/** Those of some places whose codes have the answer 1, not 0; undefined where one has -1, which is none. Without a branch, as this goes through all events. */
export function answered(places: Places, codes: Uint32Array, answers: Int8Array): Places | undefined {
  const { length } = places;
  const kept = KEPT;
  let count = 0;
  let all = 0;
  for (let at = 0; at < length; at += 1) {
    const place = places[at]!;
    const answer = answers[codes[place]!]!;
    kept[count] = place;
    count += answer & 1;
    all |= answer;
  }
  return all < 0 ? undefined : kept.slice(0, count);
}
