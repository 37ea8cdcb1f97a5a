import { type OutgoingRecord } from "#event-log/log.ts";

import { accepted, type WorkerFixture, eventRecord } from "../support/workers/fixture.ts";

/** The id of the events that a test makes PostgreSQL reject. */
export const POISON = "poison";

/** The record of an event with the id {@link POISON}. */
export function poison(fixture: WorkerFixture, partition = 0): OutgoingRecord {
  return eventRecord(fixture, accepted({ id: POISON }), partition);
}

/** Makes PostgreSQL raise a SQLSTATE for every row with this id. */
export async function raiseFor(fixture: WorkerFixture, id: string, sqlstate: string): Promise<void> {
  await fixture.db.pool.query(`
    create or replace function public.refuse() returns trigger language plpgsql as $$
      begin
        if new.id = '${id}' then raise exception using errcode = '${sqlstate}', message = 'told to'; end if;
        return new;
      end $$;
    create or replace trigger refuse before insert on events.event for each row execute function public.refuse()`);
}
