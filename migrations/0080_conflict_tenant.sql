-- Changes only the catalogue.
alter table consumer.dead_letter add column tenant text;
comment on column consumer.dead_letter.tenant is 'The tenant of a conflict. Erasing the event that it conflicts with clears it only if that has the same tenant.';
