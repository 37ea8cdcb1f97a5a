update migration.minimum_version set version = '0.11.0', feature_level = 31;
