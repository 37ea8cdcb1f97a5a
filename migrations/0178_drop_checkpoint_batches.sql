select migration.lock_table('consumer.checkpoint');
alter table consumer.checkpoint drop column batches;
