import { randomUUID } from "node:crypto";

import { type CloudEvent, cloudEvent } from "../../sdk/index.ts";
import { readLog } from "../support/event-log.ts";
import { type Weir } from "../support/weir.ts";

/** Makes event ids unique to this test run. */
export const run: string = randomUUID();

/** An event with the subject `key` and the id "run:key:number". */
export function event(key: string, number: number, data?: string): CloudEvent {
  const id = `${run}:${key}:${String(number)}`;
  return cloudEvent({ id, source: "/publisher", subject: key, type: "t", time: new Date(), data });
}

/** Returns the ids on the log by subject, for subjects with this prefix, in order of first appearance. */
export async function logged(weir: Weir, prefix: string): Promise<Readonly<Record<string, string[]>>> {
  const subjects: Record<string, Set<string>> = {};
  for (const { headers } of await readLog(weir, weir.topic)) {
    const header = (name: string): string => String(headers.find(([each]) => each === name)?.[1]);
    const subject = header("ce_subject");
    if (subject.startsWith(prefix)) (subjects[subject] ??= new Set()).add(header("ce_id"));
  }
  return Object.fromEntries(Object.entries(subjects).map(([subject, ids]) => [subject, [...ids]]));
}
