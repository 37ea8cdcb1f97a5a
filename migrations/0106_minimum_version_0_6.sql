update migration.minimum_version set version = '0.6.0', feature_level = 21;

-- The trigger require_version now keeps Weir 0.5 from every recovery.
drop trigger reject_log_ends on delivery.recovery;
drop function delivery.reject_unknown_recovery();
