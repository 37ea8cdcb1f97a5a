alter table consumer.log_partition add column leader_epoch integer, add column epoch_end bigint;
comment on column consumer.log_partition.leader_epoch is
  'The epoch of the last leader whose log was checked for losses. Null if no client has reported an epoch.';
comment on column consumer.log_partition.epoch_end is
  'The highest end that the leader of that epoch has reported. It can be below end_offset, which is also raised without an epoch.';

-- A trigger, because Weir 0.11 changes log_id and lowers end_offset without knowing these columns.
create function consumer.forget_leader_epoch() returns trigger
language plpgsql as $$
begin
  new.leader_epoch := null;
  new.epoch_end := null;
  return new;
end $$;

create trigger forget_leader_epoch before update on consumer.log_partition
for each row when (new.log_id is distinct from old.log_id or new.end_offset < new.epoch_end)
execute function consumer.forget_leader_epoch();
