import { IDEMPOTENCY_KEY_EXTENSION as KEY } from "../idempotency-key.ts";
import { SAFE_SEARCH_PATH } from "./sql-parts.ts";
import { BUCKETS } from "./tables-sql.ts";
import { CHECK_EVENT_SQL } from "./validation-sql.ts";

/** The SQL for the hash of an event's partition key. It must agree with partition-key.ts. */
export function keyHash(partitionKey: string, source: string, subject: string): string {
  return `hashtextextended(coalesce(nullif(${partitionKey}, ''), ${source} || '#' || ${subject}, ${source}) collate "C", 0)`;
}

/** A value for the extension `sequence` that is replaced by the entry's number. No valid event has it. */
export const NEXT_SEQUENCE = `'{"next": true}'::jsonb`;

/** The SQL for an entry's number as the extension `sequence`, which CloudEvents compares as text. */
export function sequenceValue(number: string): string {
  return `to_jsonb(lpad(${number}::text, 19, '0'))`;
}

/**
 * The body of both recording functions, given the variables that describe the payload. It runs inside every business
 * transaction, where a call from one function to the other would cost as much as the insert.
 */
function recordingBody(payloadVariables: string): string {
  return `returns text language plpgsql security definer ${SAFE_SEARCH_PATH} as $function$
declare
  ${payloadVariables}
  key_hash bigint := ${keyHash("extensions ->> 'partitionkey'", "source", "subject")};
  recorded_at timestamptz := clock_timestamp();
  is_numbered boolean := extensions -> 'sequence' = ${NEXT_SEQUENCE};
  number bigint;
  problem text;
begin
  if (type <> '' and source <> '') is not true then
    raise exception 'An event needs a type and a source, but % is null or empty.',
      case when type <> '' then 'source' else 'type' end
      using errcode = 'invalid_parameter_value';
  end if;
  if id is not null and occurred_at is null and extensions ->> '${KEY}' is null then
    extensions := coalesce(nullif(extensions, 'null'), '{}') || jsonb_build_object('${KEY}',
      'weir-' || left(encode(sha256(convert_to(concat(type, chr(10), subject, chr(10), id), 'UTF8')), 'hex'), 32));
  end if;
  id := coalesce(id, gen_random_uuid()::text);
  loop
    number := nextval('weir.outbox_seq');
    if is_numbered then
      extensions := jsonb_set(extensions, '{sequence}', ${sequenceValue("number")});
    end if;
    insert into weir.outbox (
      seq, key_hash, bucket, id_hash, recorded_at, occurred_at, id, source, type, subject, datacontenttype, extensions,
      data, size
    ) values (
      number, key_hash, key_hash & ${BUCKETS - 1}, hashtext(id collate "C"), recorded_at,
      coalesce(occurred_at, recorded_at), id, source, type, subject, datacontenttype, extensions, payload,
      coalesce(length(payload), 0) + length(convert_to(concat(id, source, type, subject, datacontenttype, extensions), 'UTF8'))
    ) on conflict on constraint outbox_pkey do nothing;
    exit when found;
    perform weir.repair_sequence();
  end loop;
  ${CHECK_EVENT_SQL}
  -- Most names need only two characters escaped, which is much faster than the general case.
  if (source || id) collate "C" ~ '^[A-Za-z0-9._~/:-]*$' then
    return 'events/' || replace(replace(replace(source || ' ' || id, '/', '%2F'), ':', '%3A'), ' ', ':');
  end if;
  return concat('events/', weir.percent_encode(source), ':', weir.percent_encode(id));
end
$function$`;
}

/** Creates `weir.record_event` and `weir.record_event_bytes`. They must agree with event-name.ts and idempotency-key.ts. */
export const RECORD_FUNCTIONS_SQL: string = `
create or replace function weir.percent_encode(value text) returns text language sql stable strict as $function$
  select string_agg(
    case when byte in (45, 46, 95, 126) or byte between 48 and 57 or byte between 65 and 90 or byte between 97 and 122
      then chr(byte) else '%' || upper(lpad(to_hex(byte), 2, '0')) end,
    '' order by place)
  from convert_to(value, 'UTF8') bytes, generate_series(0, length(bytes) - 1) place, get_byte(bytes, place) byte
$function$;

-- Records an event with exactly these payload bytes in the caller's transaction, and returns the event's name.
create or replace function weir.record_event_bytes(
  type text, source text, data bytea default null, datacontenttype text default null, subject text default null,
  id text default null, extensions jsonb default null, occurred_at timestamptz default null
) ${recordingBody("payload bytea := data;")};

-- Records an event with a JSON payload in the caller's transaction, and returns the event's name.
create or replace function weir.record_event(
  type text, source text, data jsonb default null, subject text default null, id text default null,
  extensions jsonb default null, occurred_at timestamptz default null
) ${recordingBody(`payload bytea := convert_to(data::text, 'UTF8');
  datacontenttype text := case when data is not null then 'application/json' end;`)};
`;
