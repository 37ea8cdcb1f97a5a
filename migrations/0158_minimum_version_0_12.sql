update migration.minimum_version set version = '0.12.0', feature_level = 32;
