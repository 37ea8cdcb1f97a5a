-- The primary key serves the sum over a subscription's last minute.
create table delivery.finish_count (
  subscription integer not null,
  time timestamptz not null,
  count integer not null,
  primary key (subscription, time)
) with (fillfactor = 50);
comment on table delivery.finish_count is 'How many deliveries finished in each ten seconds of the last few minutes. It shows how a backlog moves.';
