create table consumer.short_floor (
  next_offset bigint not null,
  log_since timestamptz not null,
  receive_time timestamptz not null,
  part integer not null,
  partition integer not null,
  topic text collate "C" not null,
  primary key (topic, part, partition)
);
comment on table consumer.short_floor is
  'Like events.log_floor, for the events that were removed from one short part. It ends only the tails that may match those events.';
comment on column consumer.short_floor.part is 'The id in consumer.short_part.';
comment on index consumer.short_floor_pkey is 'Lists the floors of a topic, and finds one to raise it.';

-- Neither ingest nor storing uses this table.
alter table consumer.short_part add column last_removed timestamptz;
comment on column consumer.short_part.last_removed is
  'The latest occurred_at of a removed event. After a clock was ahead, removed_before goes back to just after it. Weir 0.14 does not set it.';

-- After a clock was ahead, Weir 0.14 could have an attached part in the time of one that had expired whole. It then said that the
-- attached part's events have the long retention. So the patterns of those parts need an operator's consent again.
with misreported as (
  select attached.pattern from consumer.short_part as attached join consumer.short_part as expired
    on expired.expired_before >= expired.ends and (expired.starts, expired.ends) overlaps (attached.starts, attached.ends)
    and (starts_with(attached.pattern, rtrim(expired.pattern, '*')) and expired.pattern like '%*'
      or starts_with(expired.pattern, rtrim(attached.pattern, '*')) and attached.pattern like '%*'
      or expired.pattern = attached.pattern)
  where to_regclass('events.event_short_' || attached.id) is not null
), confirmed as (
  select jsonb_agg(listed order by position) filter (where not is_affected) as sources, bool_or(is_affected) as has_changed
  from admin.confirmed_retention, jsonb_array_elements_text(rule #> '{short,sources}') with ordinality as list (listed, position),
    lateral (select exists (
      select from misreported where pattern = listed or listed like '%*' and starts_with(pattern, rtrim(listed, '*'))
    ) as is_affected) as checked
)
update admin.confirmed_retention
set rule = case when sources is null then rule - 'short' else jsonb_set(rule, '{short,sources}', sources) end
from confirmed where has_changed;

-- The later of two overlapping parts takes over what the dropped one has recorded, which then ends where the later one starts.
do $$
declare
  dropped consumer.short_part;
  later_starts timestamptz;
begin
  for dropped in select * from consumer.short_part where to_regclass('events.event_short_' || id) is null order by id loop
    select * into dropped from consumer.short_part where id = dropped.id;
    select min(starts) into later_starts from consumer.short_part
    where id > dropped.id and pattern = dropped.pattern and (starts, ends) overlaps (dropped.starts, dropped.ends);
    continue when later_starts is null;
    update consumer.short_part
    set expired_before = greatest(expired_before, least(dropped.removed_before, ends)),
      removed_before = greatest(removed_before, least(dropped.removed_before, ends)),
      removed_types = case when removed_types is not null and dropped.removed_types is not null
        then array(select distinct unnest(removed_types || dropped.removed_types)) end
    where id > dropped.id and pattern = dropped.pattern and starts < dropped.removed_before and ends > dropped.starts;
    update consumer.short_part
    set ends = later_starts, expired_before = later_starts,
      removed_before = case when removed_before is not null then least(removed_before, later_starts) end
    where id = dropped.id;
  end loop;
  delete from consumer.short_part where ends <= starts;
end $$;
