update migration.minimum_version set version = '0.8.0', feature_level = 26;

-- This trigger served only Weir 0.7, which exits once it reads the new minimum version.
drop trigger keep_pull_limits on delivery.subscription;
drop function delivery.keep_pull_limits();
