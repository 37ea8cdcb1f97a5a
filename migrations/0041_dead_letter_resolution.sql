-- Resolving dead letters, and retention for dead letters, replays and skips.
alter table consumer.dead_letter
  add column resolved_at timestamptz,
  add column first_offset bigint,
  add column first_partition integer,
  add column resolved_by text collate "C",
  add column resolve_note text collate "C";

comment on column consumer.dead_letter.resolved_at is
  'When it was dismissed or superseded. A dead letter is unresolved while this and replayed_at are null.';
comment on column consumer.dead_letter.resolved_by is 'The token subject of whoever dismissed it; null if it was superseded.';
comment on column consumer.dead_letter.first_offset is
  'With first_partition: the first dead letter of the same record, if this one is a failed replay.';

create table consumer.retention (
  cutoff timestamptz not null,
  topic text collate "C" primary key
);

comment on table consumer.retention is 'Dead letters, replays and skips from before the cutoff may have been deleted.';
