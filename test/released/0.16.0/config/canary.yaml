pageSize: 50
