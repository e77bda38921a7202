module lockstead

go 1.27
