import { URI_PATTERNS } from "../encoding/uri.ts";
import { IDEMPOTENCY_KEY_EXTENSION as KEY, MAX_IDEMPOTENCY_KEY_BYTES } from "../idempotency-key.ts";
import { HIGHEST_LIMITS } from "./recorded-event.ts";
import { literal, SAFE_SEARCH_PATH } from "./sql-parts.ts";

const ABSOLUTE = literal(URI_PATTERNS.absolute.source);
const RELATIVE = literal(URI_PATTERNS.relative.source);
const BROKEN_PERCENT = literal(URI_PATTERNS.brokenPercent.source);

const TOKEN = "[A-Za-z0-9!#$%&'*+.^_`{|}~-]+";
const QUOTED = String.raw`"(?:[ !#-\[\]-~]|\\[ -~])*"`;
const MEDIA_TYPE = literal(`^${TOKEN}/${TOKEN}(?: *; *${TOKEN}=(?:${TOKEN}|${QUOTED}))*(?: *;)?$`);

const CORE_NAMES = "specversion,id,source,type,subject,time,datacontenttype";
const PLAIN_EXTENSIONS = literal(String.raw`^\{(?:"[a-z0-9]+": "[ !#-\[\]-~]*"(?:, )?)*\}$`);

const PLANE_ENDS = Array.from({ length: 17 }, (_, plane) => {
  const prefix = `\\U${plane.toString(16).padStart(4, "0")}`;
  return `${prefix}fffe${prefix}ffff`;
});
/** Control characters and noncharacters. In another encoding than UTF-8, only ASCII has its Unicode numbers. */
const FORBIDDEN = `case getdatabaseencoding()
      when 'UTF8' then ${literal(String.raw`[\u0001-\u001f\u007f-\u009f\ufdd0-\ufdef${PLANE_ENDS.join("")}]`)}
      else ${literal(String.raw`[\u0001-\u001f\u007f]`)} end`;

const { eventBytes, idBytes, sourceBytes, subjectBytes, typeBytes } = HIGHEST_LIMITS;
const { attributeNameBytes, attributeValueBytes, extensions: maxExtensions } = HIGHEST_LIMITS;

/** Creates the functions that tell at the call what every relay would reject. They must agree with recorded-event.ts. */
export const VALIDATION_SQL: string = `
-- Why no relay would accept an attribute's value, or null.
create or replace function weir.attribute_problem(name text, value text) returns text language plpgsql stable strict
as $function$
declare
  max_bytes integer := case name when 'id' then ${idBytes} when 'source' then ${sourceBytes}
    when 'subject' then ${subjectBytes} when 'type' then ${typeBytes}
    when '${KEY}' then ${MAX_IDEMPOTENCY_KEY_BYTES} else ${attributeValueBytes} end;
  checked text collate "C" := value;
begin
  return name || case
    when checked = '' and name in ('id', 'source', 'type', 'subject', '${KEY}') then ' may not be empty'
    when length(convert_to(checked, 'UTF8')) > max_bytes then ' may have at most ' || max_bytes || ' bytes'
    when checked ~ ${FORBIDDEN}
      then ' may not contain control characters or Unicode noncharacters'
    when name = 'source' and (checked ~ ${BROKEN_PERCENT} or checked !~ ${RELATIVE} and checked !~ ${ABSOLUTE})
      then ' must be a URI-reference, such as /shop'
    when name = 'dataschema' and (checked ~ ${BROKEN_PERCENT} or checked !~ ${ABSOLUTE})
      then ' must be a URI with a scheme'
    when name = 'datacontenttype' and checked !~ ${MEDIA_TYPE}
      then ' must be a media type, such as application/json'
  end;
end
$function$;

-- Why no relay would accept these extensions, or null.
create or replace function weir.extensions_problem(extensions jsonb) returns text language plpgsql stable strict
as $function$
declare
  name text collate "C";
  value jsonb;
  counted integer := 0;
  problem text;
begin
  if jsonb_typeof(extensions) <> 'object' then
    return 'extensions must be a JSON object';
  end if;
  -- A few short strings with ordinary names, as most events have, need no loop.
  if length(extensions::text) <= ${attributeNameBytes} and extensions::text collate "C" ~ ${PLAIN_EXTENSIONS}
    and not jsonb_exists_any(extensions, '{${CORE_NAMES},data,dataschema}')
    and extensions ->> '${KEY}' is distinct from '' then
    return null;
  end if;
  for name, value in select * from jsonb_each(extensions) loop
    problem := case
      when name = any ('{${CORE_NAMES}}')
        or name = 'data' and value <> 'null' then format('the name %s is not allowed for an extension', name)
      when value = 'null' then null
      when length(name) > ${attributeNameBytes} then 'an extension name may have at most ${attributeNameBytes} characters'
      when name !~ '^[a-z0-9]+$' then format('the extension name %s must be lower-case letters a-z and digits', to_json(name))
      when case jsonb_typeof(value)
        when 'number' then value::numeric % 1 <> 0 or value::numeric not between -2147483648 and 2147483647
        else jsonb_typeof(value) in ('array', 'object') end
        then name || ' must be a string, a boolean or a 32-bit integer'
      else weir.attribute_problem(name, value #>> '{}')
    end;
    exit when problem is not null;
    counted := counted + (value <> 'null' and name <> 'dataschema')::integer;
  end loop;
  return coalesce(problem, case when counted > ${maxExtensions} then 'it may have at most ${maxExtensions} extensions' end);
end
$function$;

-- Raises an error in strict mode, and otherwise a warning that says what happens next.
create or replace function weir.report_problem(problem text, consequence text) returns void language plpgsql
${SAFE_SEARCH_PATH} as $function$
begin
  if weir.is_strict() then
    raise exception '%.', problem using errcode = 'invalid_parameter_value';
  end if;
  raise warning '%. %', problem, consequence using hint = 'weir.set_strict(true) makes this an error.';
end
$function$;
`;

/**
 * PL/pgSQL statements that reject an event that can never be published. They read the arguments of
 * `weir.record_event_bytes`, `payload` and `is_numbered`. A usual event takes one pattern match.
 */
export const CHECK_EVENT_SQL: string = `problem := coalesce(
    case when (
      concat(source, chr(10), id, type, subject) collate "C" ~ ${literal(String.raw`^(?:[a-z]+:)?[A-Za-z0-9._~/-]+\n[ -~]*$`)}
      and length(concat(source, id, type, subject)) <= ${typeBytes} and id <> '' and subject is distinct from ''
    ) then null else coalesce(
      weir.attribute_problem('id', id), weir.attribute_problem('source', source),
      weir.attribute_problem('type', type), weir.attribute_problem('subject', subject)
    ) end,
    weir.attribute_problem('datacontenttype', nullif(datacontenttype, 'application/json')),
    weir.extensions_problem(nullif(nullif(extensions, 'null'), '{}')),
    case when occurred_at < '0001-01-01Z' or occurred_at >= '10000-01-01Z' then 'its time must be in the years 1 to 9999'
      when length(payload) > ${eventBytes} then 'it may have at most ${eventBytes} bytes' end);
  if problem is not null then
    -- Only the events of watched tables are numbered. Their writers did not ask for an event, and cannot correct it.
    if is_numbered is not true then
      raise exception 'The event can never be published: %.', problem using errcode = 'invalid_parameter_value';
    end if;
    perform weir.report_problem('The event can never be published: ' || problem, 'It will be set aside as poisoned.');
  end if;`;
