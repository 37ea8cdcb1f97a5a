-- With Kafka, a worker of Weir 0.12, whose feature level is 32, does not read the copies. It counts a dead letter that has
-- left the topic as unexamined, and its erasure would leave the copy. So that step fails, and a newer worker takes it.
create function event_log.guard_kafka_copies() returns trigger language plpgsql as $$
begin
  if exists (select from event_log.dead_letter_copy where topic <> 'postgres~dead-letters') then
    raise object_not_in_prerequisite_state using message =
      'This version of Weir cannot search the copies of dead letters. Upgrade it, or resolve the unresolved dead letters.';
  end if;
  return new;
end $$;

create trigger guard_kafka_copies before update of counts on admin.erasure for each row
  when (current_setting('weir.feature_level', true) = '32'
    and (new.counts ->> 'unexaminedDeadLetters')::bigint > (old.counts ->> 'unexaminedDeadLetters')::bigint)
  execute function event_log.guard_kafka_copies();
