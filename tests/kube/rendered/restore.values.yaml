# A job in place of the nodes.
existingSecret: shoal-keys
disruptionBudget: { enabled: false }
restore: { file: /backup/monday.backup, keysSecret: restore }
