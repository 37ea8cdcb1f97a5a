-- No term tells which fields an event has, and one for each would take 100 bytes an event. This takes eight (postgres/shape.ts). No row is written:
-- what is stored has no known shape, nor has what workers of before go on storing, and searches look at these as they did.
alter table events.event add column shape bigint not null default 0, alter column shape set statistics 0;
comment on column events.event.shape is 'A hash of the type, the schema and the fields that the event has; 0: not known.';
