module list-tar

go 1.27
