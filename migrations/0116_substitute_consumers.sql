alter table delivery.consumer add column substitute_minutes integer not null default 0;
comment on column delivery.consumer.substitute_minutes is 'In how many different minutes it has called again while a consumer of its subscription had vanished.';
comment on column delivery.consumer.name is 'The name of the consumer. If it sends the id of its instance, a tab and that id follow.';
