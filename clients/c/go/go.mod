module edgegatewayc

go 1.27.0
