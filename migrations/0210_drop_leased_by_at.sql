select migration.lock_table('delivery.delivery');
alter table delivery.delivery drop column leased_by_at;
