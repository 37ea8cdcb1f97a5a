create table admin.restore (
  id integer generated always as identity primary key,
  held_at timestamptz not null default now(),
  released_at timestamptz,
  erasure bigint,
  has_erased_list boolean not null default false
);
comment on table admin.restore is 'Each hold that `weir restore` has placed. It lasts while released_at is null. Rows are kept forever.';
comment on column admin.restore.erasure is 'The erasure of the last list that was given. Null if there was none, or it was empty.';
-- Finds the current hold, and allows only one.
create unique index restore_held_idx on admin.restore ((true)) where released_at is null;

-- Weir 0.3, which sets no feature level, knows no hold. This keeps its workers from sending.
create function delivery.reject_worker_without_hold() returns trigger language plpgsql as $$
begin
  if exists (select from admin.restore where released_at is null) then
    raise object_not_in_prerequisite_state using
      message = 'This worker is too old for the hold after a restore, so it may send no webhooks. Upgrade or stop it. No event is lost.';
  end if;
  return new;
end $$;
create trigger require_hold before update of owner on delivery.queue for each row
  when (new.owner is not null and coalesce(current_setting('weir.feature_level', true), '') = '')
  execute function delivery.reject_worker_without_hold();
