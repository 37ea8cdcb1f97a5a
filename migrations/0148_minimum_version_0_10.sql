update migration.minimum_version set version = '0.10.0', feature_level = 30;

-- This trigger served only Weir 0.9, which exits once it reads the new minimum version.
drop trigger keep_max_attempts on delivery.subscription;
drop function delivery.keep_max_attempts();
