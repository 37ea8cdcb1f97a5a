-- The columns filter and selection say whether a recovery is narrowed. Weir 0.13 reads a mode with or without the suffix.
update delivery.recovery set mode = replace(mode, '_FILTERED', '') where mode like '%FILTERED';
comment on column delivery.recovery.mode is null;
