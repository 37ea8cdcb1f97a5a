select migration.lock_table('admin.erasure');

alter table admin.erasure add column cancelled_deliveries jsonb not null default '[]';
comment on column admin.erasure.cancelled_deliveries is 'How many deliveries it has cancelled, by subscription.';

-- A worker of Weir 0.14 neither counts nor checks deliveries, so it cannot claim an erasure by text that still has to. To it,
-- another worker seems to have the lease. An error would keep it from its other erasures.
create function admin.skip_row() returns trigger language plpgsql as $$
begin
  return null;
end $$;
create trigger hide_from_old_workers before update of epoch on admin.erasure for each row
  when (old.scan ? 'unfinished' and old.scan ->> 'isCounting' = 'true' and current_setting('weir.feature_level', true) = '34')
  execute function admin.skip_row();
