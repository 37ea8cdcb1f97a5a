alter table delivery.subscription add column filter_changed_at timestamptz;
comment on column delivery.subscription.filter_changed_at is 'The filter has been the same since then. Null if it has never changed.';

-- Nothing says what the earlier updates changed, so assume the latest possible time.
update delivery.subscription set filter_changed_at = updated_at where revision > 1 and deleted_at is null;

-- A trigger also covers the servers of the previous release. Not now(), because the transaction may have waited for storing.
create function delivery.record_filter_change() returns trigger language plpgsql as $$
begin
  new.filter_changed_at = clock_timestamp();
  return new;
end $$;

create trigger record_filter_change before update of filter on delivery.subscription for each row
  when (new.filter <> old.filter) execute function delivery.record_filter_change();
