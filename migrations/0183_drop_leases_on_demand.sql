select migration.lock_table('delivery.worker');
alter table delivery.worker drop column leases_on_demand;
