create table admin.alert_state (
  only_row boolean primary key default true check (only_row),
  tracked jsonb not null
);
comment on table admin.alert_state is
  'The findings that are waiting to be announced, are open, or were resolved within the last hour.';
insert into admin.alert_state (tracked) values ('[]');

insert into delivery.publisher (kind) values ('problem');
