select migration.lock_table('consumer.dead_letter');
alter table consumer.dead_letter drop column rewritten_at;
