# Sidekiq behind HAProxy. A pop waits for 2 s, so it times out after 4 s. See route.go.
redis = { url: "#{ENV['NODE']}/1", ssl_params: { ca_file: ENV["REDIS_CA"] }, network_timeout: 2 }
Sidekiq.configure_client { |config| config.redis = redis }
Sidekiq.configure_server { |config| config.redis = redis }
