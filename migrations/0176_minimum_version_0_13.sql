update migration.minimum_version set version = '0.13.0', feature_level = 33;
