select migration.lock_table('consumer.dead_letter');

-- A sequence, unlike a counter in a row, makes no writer wait for another.
create sequence consumer.dead_letter_version;
comment on sequence consumer.dead_letter_version is 'Advances with each statement that writes consumer.dead_letter, so that periodic work can skip an unchanged table. Its value is never stored.';

create function consumer.advance_dead_letter_version() returns trigger language plpgsql as $$
begin
  perform nextval('consumer.dead_letter_version');
  return null;
end $$;

create trigger advance_version after insert or update or delete or truncate on consumer.dead_letter
  for each statement execute function consumer.advance_dead_letter_version();
