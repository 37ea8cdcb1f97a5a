select migration.lock_table('consumer.watermark');
alter table consumer.watermark drop column verified_until;
