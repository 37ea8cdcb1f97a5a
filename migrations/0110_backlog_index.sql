-- no transaction
-- Counts a backlog and finds its oldest deliveries, without reading the scheduled ones. The last two columns let a count do
-- without the table. The predicate has a form that only those queries use, so the planner cannot choose it for others.
create index concurrently if not exists delivery_backlog_idx
  on delivery.delivery (subscription, greatest(created_at, not_before), created_at, not_before) where num_nulls(finished_at) = 1;
