-- A subscription has at most one row. `version` is in the key so that a backward scan meets the live row before its dead versions.
create table delivery.queue_start (
  subscription integer not null,
  version bigint not null,
  due_from timestamptz not null default '-infinity',
  backlog_from timestamptz not null default '-infinity',
  position_from bigint not null default -9223372036854775807,
  proposed_due_from timestamptz not null,
  proposed_backlog_from timestamptz not null,
  proposed_position_from bigint not null,
  primary key (subscription, version),
  check (due_from <= proposed_due_from and backlog_from <= proposed_backlog_from and position_from <= proposed_position_from)
);
comment on table delivery.queue_start is 'Where reads of a busy queue start while an old snapshot keeps finished deliveries in the indexes. No unfinished delivery is before it. Deleting a row is always safe.';
comment on column delivery.queue_start.version is 'Rises with each proposal.';
comment on column delivery.queue_start.due_from is 'A lower bound of due_at.';
comment on column delivery.queue_start.backlog_from is 'A lower bound of greatest(created_at, not_before).';
comment on column delivery.queue_start.position_from is 'A lower bound of position, if the subscription is ordered.';
comment on column delivery.queue_start.proposed_due_from is 'How far due_from may move once the transactions that could not see this proposal have ended.';
comment on column delivery.queue_start.proposed_backlog_from is 'The proposal for backlog_from.';
comment on column delivery.queue_start.proposed_position_from is 'The proposal for position_from.';

create function delivery.move_start_back(queue_key integer, due timestamptz, joined timestamptz, place bigint) returns void
language plpgsql set enable_seqscan = off set enable_bitmapscan = off as $$
begin
  if (select due < proposed_due_from or joined < proposed_backlog_from or place < proposed_position_from
    from delivery.queue_start where subscription = queue_key order by version desc limit 1)
  then
    update delivery.queue_start
    set due_from = least(due_from, due), proposed_due_from = least(proposed_due_from, due),
      backlog_from = least(backlog_from, joined), proposed_backlog_from = least(proposed_backlog_from, joined),
      position_from = least(position_from, place), proposed_position_from = least(proposed_position_from, place)
    where subscription = queue_key;
  end if;
end $$;
comment on function delivery.move_start_back is 'Moves a queue''s start, and the proposal for it, back to a delivery that is before them.';

create function delivery.keep_start_before_inserted() returns trigger language plpgsql set enable_seqscan = off as $$
begin
  if (select true from delivery.queue_start order by subscription desc, version desc limit 1) then
    perform delivery.move_start_back(subscription, min(due_at), min(greatest(created_at, not_before)), min(position))
    from inserted group by subscription order by subscription;
  end if;
  return null;
end $$;

create trigger keep_start_before_inserted after insert on delivery.delivery referencing new table as inserted
  for each statement execute function delivery.keep_start_before_inserted();

create function delivery.keep_start_before_updated() returns trigger language plpgsql as $$
begin
  perform delivery.move_start_back(new.subscription, new.due_at, greatest(new.created_at, new.not_before), new.position);
  return null;
end $$;

-- Leasing and finishing a delivery do not call the function. One that is queued again gets a due_at, which it did not have.
create trigger keep_start_before_updated after update of due_at, not_before on delivery.delivery for each row
  when (new.due_at < coalesce(old.due_at, 'infinity') or new.not_before < old.not_before)
  execute function delivery.keep_start_before_updated();
