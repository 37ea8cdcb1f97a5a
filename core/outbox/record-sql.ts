import { BUCKETS } from "./tables-sql.ts";

/**
 * The body of both recording functions, given the expressions for the payload. It runs inside every business
 * transaction, where a call from one function to the other would cost as much as the insert.
 */
function recordingBody(bytes: string, contentType: string): string {
  return `returns text language plpgsql security definer set search_path = pg_catalog, pg_temp as $function$
declare
  payload bytea := ${bytes};
  key_hash bigint := hashtextextended(
    coalesce(nullif(extensions ->> 'partitionkey', ''), source || '#' || subject, source) collate "C", 0);
  recorded_at timestamptz := clock_timestamp();
begin
  if (type <> '' and source <> '') is not true then
    raise exception 'An event needs a type and a source, but % is null or empty.',
      case when type <> '' then 'source' else 'type' end
      using errcode = 'invalid_parameter_value';
  end if;
  id := coalesce(id, gen_random_uuid()::text);
  insert into weir.outbox (
    seq, key_hash, bucket, id_hash, recorded_at, occurred_at, id, source, type, subject, datacontenttype, extensions,
    data, size
  ) values (
    nextval('weir.outbox_seq'), key_hash, key_hash & ${BUCKETS - 1}, hashtext(id collate "C"), recorded_at,
    coalesce(occurred_at, recorded_at), id, source, type, subject, ${contentType}, extensions, payload,
    coalesce(length(payload), 0) + length(convert_to(concat(id, source, type, subject, ${contentType}, extensions), 'UTF8'))
  );
  -- Most names need only two characters escaped, which is much faster than the general case.
  if (source || id) collate "C" ~ '^[A-Za-z0-9._~/:-]*$' then
    return 'events/' || replace(replace(replace(source || ' ' || id, '/', '%2F'), ':', '%3A'), ' ', ':');
  end if;
  return concat('events/', weir.percent_encode(source), ':', weir.percent_encode(id));
end
$function$`;
}

/** Creates `weir.record_event` and `weir.record_event_bytes`. They must agree with event-name.ts and partition-key.ts. */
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
) ${recordingBody("data", "datacontenttype")};

-- Records an event with a JSON payload in the caller's transaction, and returns the event's name.
create or replace function weir.record_event(
  type text, source text, data jsonb default null, subject text default null, id text default null,
  extensions jsonb default null, occurred_at timestamptz default null
) ${recordingBody("convert_to(data::text, 'UTF8')", "case when data is not null then 'application/json' end")};
`;
