alter table consumer.log_partition add column written_epoch integer, add column written_from bigint;
comment on column consumer.log_partition.written_epoch is
  'The newest leader epoch that is known to have records. A leader whose log lacks this epoch has lost them.';
comment on column consumer.log_partition.written_from is 'The first offset that is known to be in written_epoch.';

create or replace function consumer.forget_leader_epoch() returns trigger
language plpgsql as $$
begin
  new.leader_epoch := null;
  new.epoch_end := null;
  new.written_epoch := null;
  new.written_from := null;
  return new;
end $$;
