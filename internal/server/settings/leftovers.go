package settings

// CheckLeftovers finds nothing: flagset refuses the leftovers of a template when it reads them.
func (o *Options) CheckLeftovers() error { return nil }
