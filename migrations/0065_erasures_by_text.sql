alter table admin.erasure add column scan jsonb;
comment on column admin.erasure.scan is 'The state of an erasure by text, without the text. Null for any other.';
-- The text goes into this column, because Weir 0.3 clears it too when it cancels an erasure.
comment on column admin.erasure.filter is
  'For an erasure by text, its text and filter as JSON. Null once the erasure has ended, and for one that applies an exported list.';

-- A worker of Weir 0.3, which sets no feature level, cannot claim an erasure by text. To it, another worker seems to have
-- the lease. An error would keep it from its other erasures.
create function admin.skip_row() returns trigger language plpgsql as $$
begin
  return null;
end $$;
create trigger hide_from_old_workers before update of epoch on admin.erasure for each row
  when (old.scan is not null and coalesce(current_setting('weir.feature_level', true), '') = '')
  execute function admin.skip_row();
