create table delivery.purged (
  subscription integer primary key,
  newest_created_at timestamptz not null
);
comment on table delivery.purged is 'When the newest delivery that retention has removed from a subscription was created. All later ones are still kept.';

-- Nothing says when the deliveries that are already gone were created, so assume the latest possible time.
insert into delivery.purged
select subscription, now() from delivery.queue where purged_until is not null or exists (select from consumer.expired_range);

-- A trigger covers the retention of deliveries and that of events, also in workers of the previous release.
-- Rows are locked in order, so that two removals cannot deadlock.
create function delivery.record_purged() returns trigger language plpgsql as $$
begin
  insert into delivery.purged
  select subscription, max(created_at) from removed group by subscription order by subscription
  on conflict (subscription) do update set newest_created_at = excluded.newest_created_at
  where purged.newest_created_at < excluded.newest_created_at;
  return null;
end $$;

create trigger record_purged after delete on delivery.delivery referencing old table as removed
  for each statement execute function delivery.record_purged();
