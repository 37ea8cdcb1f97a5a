update migration.minimum_version set version = '0.14.0', feature_level = 34;
