alter table delivery.subscription add column expect_every_ms bigint;
comment on column delivery.subscription.expect_every_ms is 'A matching event should come at least this often. Null if none is expected.';

create table delivery.last_match (
  subscription integer primary key references delivery.subscription on delete cascade,
  watched_since timestamptz not null,
  accepted_at timestamptz,
  stored_until timestamptz not null default '-infinity'
) with (fillfactor = 50);
comment on table delivery.last_match is 'One row for each subscription with expect_every_ms. Storing writes it, so it is apart from the queue, which pulls lock.';
comment on column delivery.last_match.watched_since is 'When expect_every_ms or the filter was last set.';
comment on column delivery.last_match.accepted_at is 'When the last matching event was accepted, to within a second. Null if none has come.';
comment on column delivery.last_match.stored_until is 'Every event that was accepted before this time had been stored, when a worker last found the next one missing.';
