select migration.lock_table('admin.erasure');
drop trigger guard_kafka_copies on admin.erasure;
drop function event_log.guard_kafka_copies;
