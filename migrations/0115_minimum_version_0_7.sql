update migration.minimum_version set version = '0.7.0', feature_level = 24;

-- This trigger stopped only Weir 0.6, which the trigger require_version now keeps from every recovery.
drop trigger reject_catch_up on delivery.recovery;
drop function delivery.reject_catch_up();
