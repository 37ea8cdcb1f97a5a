-- No plan goes by the values of these, and to sort and compress samples of them was a third of ANALYZE, which under load comes every minute or two and
-- takes a processor from searches for seconds. Partitions that are made later get the same (postgres/partitions.ts).
alter table events.event
  alter column data set statistics 0,
  alter column extensions set statistics 0,
  alter column tags set statistics 0,
  alter column time_text set statistics 0,
  alter column trace_parent set statistics 0,
  alter column trace_state set statistics 0;
