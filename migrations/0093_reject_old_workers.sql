-- Releases up to 0.5.0 do not read the minimum version, so triggers check it for them. Weir 0.3 and older set no feature level.
-- Those on delivery.worker and delivery.publisher already call this function. They keep their names, because replacing them
-- would lock their tables.
alter function delivery.require_special_ids() rename to require_version;
create or replace function delivery.require_version() returns trigger language plpgsql as $$
declare
  needed text := (
    select version from migration.minimum_version
    where feature_level > coalesce(nullif(current_setting('weir.feature_level', true), '')::integer, 0));
begin
  if needed is not null then
    raise object_not_in_prerequisite_state using message = format(
      'This database needs Weir %s or newer. Stop this process, and start the current version. No event is lost.', needed);
  end if;
  return new;
end $$;

create or replace function delivery.lock_operator_subscriptions() returns uuid language plpgsql as $$
begin
  perform pg_advisory_xact_lock_shared(hashtext('weir.subscriptions'));
  return (select version from delivery.subscription_list);
end $$;

comment on column consumer.checkpoint.batches is 'Unused, but Weir 0.5 increments it.';

-- Every batch, even one without a new event: Weir 0.4 would drop its conflicts. Storing waits from here until the commit.
create or replace trigger reject_old_worker before update of records on consumer.checkpoint for each row
  when (new.records > old.records) execute function delivery.require_version();
